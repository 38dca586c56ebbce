package mgmt

import (
	"net/url"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
)

// A number is a statistics field with its name in the API. A second member called NAME_details contains the rate and,
// if the request specifies a range, the history.
type number struct {
	name, details string
	field         stats.Field
}

func named(name string, f stats.Field) number { return number{name, name + "_details", f} }

var (
	lengths = []number{
		named("messages", stats.Messages), named("messages_ready", stats.Ready),
		named("messages_unacknowledged", stats.Unacked),
	}
	traffic = []number{named("recv_oct", stats.ReadBytes), named("send_oct", stats.WrittenBytes)}

	publishes = []number{
		named("publish", stats.Publish), named("confirm", stats.Confirm),
		named("return_unroutable", stats.ReturnUnroutable), named("drop_unroutable", stats.DropUnroutable),
	}
	deliveries = []number{
		named("ack", stats.Ack), named("deliver", stats.Deliver), named("deliver_get", stats.DeliverGet),
		named("deliver_no_ack", stats.DeliverNoAck), named("get", stats.Get), named("get_empty", stats.GetEmpty),
		named("get_no_ack", stats.GetNoAck), named("redeliver", stats.Redeliver),
	}
	disk         = []number{named("disk_reads", stats.DiskReads), named("disk_writes", stats.DiskWrites)}
	queueCame    = []number{named("publish", stats.Publish)}
	duplicates   = []number{named("duplicates", stats.Duplicates)} // Warren's own
	exchangeFlow = []number{named("publish_in", stats.PublishIn), named("publish_out", stats.PublishOut)}

	churn = []number{
		named("channel_closed", stats.ChannelsClosed), named("channel_created", stats.ChannelsCreated),
		named("connection_closed", stats.ConnectionsClosed), named("connection_created", stats.ConnectionsCreated),
		named("queue_created", stats.QueuesCreated), named("queue_declared", stats.QueuesDeclared),
		named("queue_deleted", stats.QueuesDeleted),
	}
)

// rangeOf parses name_age and name_incr, in seconds. It returns nil if the request does not ask for samples.
func rangeOf(q url.Values, name string) (*stats.Range, error) {
	if !q.Has(name+"_age") && !q.Has(name+"_incr") {
		return nil, nil
	}
	age, err1 := strconv.Atoi(q.Get(name + "_age"))
	incr, err2 := strconv.Atoi(q.Get(name + "_incr"))
	if err1 != nil || err2 != nil || age < 0 || incr <= 0 || age > maxAge || incr > maxAge {
		return nil, badRequest("%s_age and %s_incr must both be whole seconds, up to a year", name, name)
	}
	return &stats.Range{Age: time.Duration(age) * time.Second, Incr: time.Duration(incr) * time.Second}, nil
}

const maxAge = 366 * 24 * 3600 // seconds

// ranges are the ranges in the request for the different kinds of statistics.
type ranges struct{ lengths, messages, data, node *stats.Range }

func (r *request) readRanges() (err error) {
	q := r.URL.Query()
	for _, x := range []struct {
		name string
		to   **stats.Range
	}{
		{"lengths", &r.past.lengths},
		{"msg_rates", &r.past.messages},
		{"data_rates", &r.past.data},
		{"node_stats", &r.past.node},
	} {
		*x.to, err = rangeOf(q, x.name)
		if err != nil {
			return err
		}
	}
	return nil
}

// readWishes determines whether to include statistics and, if not, whether to include the numbers of messages in
// queues. Both depend on the request, or else on the settings. The results are stored because lists need them for each
// object.
func (r *request) readWishes() {
	q, api := r.URL.Query(), &r.srv.opt.API
	wish := func(name string, otherwise bool) bool {
		if v := q.Get(name); v != "" {
			return v == "true"
		}
		return otherwise
	}
	r.withStats, r.withTotals = !wish("disable_stats", api.DisableStats), wish("enable_queue_totals", api.QueueTotals)
}

// putNumbers writes numbers with their details.
func putNumbers(e *view.Encoder, l *stats.Snapshot, past *stats.Range, list []number) {
	var samples []stats.Sample
	if past != nil {
		samples = l.Samples(*past)
	}
	for _, n := range list {
		e.Int(n.name, l.Get(n.field))
		if !e.Object(n.details) {
			continue
		}
		if past == nil {
			e.Float("rate", l.Rate(n.field))
		} else {
			putSamples(e, samples, n.field)
		}
		e.End()
	}
}

func putSamples(e *view.Encoder, samples []stats.Sample, f stats.Field) {
	d := stats.Sum(samples, f)
	e.Float("avg", d.Avg)
	e.Float("avg_rate", d.AvgRate)
	e.Float("rate", d.Rate)
	if e.Array("samples") {
		for i := range samples {
			e.Object("")
			e.Int("sample", samples[i].Get(f))
			e.Int("timestamp", samples[i].At.UnixMilli())
			e.End()
		}
		e.End()
	}
}

// putMessageStats writes the groups that contain a number other than 0. If there are none it writes nothing.
func (r *request) putMessageStats(e *view.Encoder, l *stats.Snapshot, groups ...[]number) {
	if r.srv.opt.API.RatesMode == "none" {
		return
	}
	open := false
	for _, g := range groups {
		for _, n := range g {
			if l.Get(n.field) == 0 {
				continue
			}
			if !open && !e.Object("message_stats") {
				return
			}
			open = true
			putNumbers(e, l, r.past.messages, g)
			break
		}
	}
	if open {
		e.End()
	}
}

// putTimes writes the durations of an operation in the last complete interval and, with past, their history. This
// member is Warren's own. The unit is milliseconds.
func putTimes(e *view.Encoder, name string, t *stats.Times, now stats.Tick, past *stats.Range) {
	if !e.Object(name) {
		return
	}
	put := func(s stats.Distribution) {
		e.Int("count", s.Count)
		if s.Count > 0 {
			e.Float("median", float64(s.Median)/1000)
			e.Float("p99", float64(s.P99)/1000)
		}
	}
	put(t.LastInterval(now))
	if past != nil && e.Array("samples") {
		for _, s := range t.Distributions(now, *past) {
			e.Object("")
			put(s)
			e.Int("timestamp", s.At.UnixMilli())
			e.End()
		}
		e.End()
	}
	e.End()
}
