// Package statistics writes counters and gauges in the format of RabbitMQ's management API: each value with its rate,
// and on request with samples of its history. The handlers below internal/mgmt call the package.
// internal/observability/stats keeps the values.
package statistics

import (
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// Options say which statistics a response includes. The options come from the request, or else from the settings.
type Options struct {
	Enabled     bool   // the response has statistics at all
	QueueTotals bool   // queues have their numbers of messages, even if Enabled is false
	RatesMode   string // RabbitMQ's setting; "none" omits message_stats

	// The history to include for lengths of queues, rates of messages, rates of bytes, and nodes; nil: none.
	Lengths, Messages, Data, Node *stats.Range
}

// ParseOptions parses a request's query. The error is a *view.Error.
func ParseOptions(query url.Values, settings *config.API) (Options, error) {
	option := func(name string, otherwise bool) bool {
		if v := query.Get(name); v != "" {
			return v == "true"
		}
		return otherwise
	}
	o := Options{
		Enabled:     !option("disable_stats", settings.DisableStats),
		QueueTotals: option("enable_queue_totals", settings.QueueTotals),
		RatesMode:   settings.RatesMode,
	}
	for _, x := range []struct {
		name string
		to   **stats.Range
	}{{"lengths", &o.Lengths}, {"msg_rates", &o.Messages}, {"data_rates", &o.Data}, {"node_stats", &o.Node}} {
		var err error
		*x.to, err = parseRange(query, x.name)
		if err != nil {
			return Options{}, err
		}
	}
	return o, nil
}

const maxAge = 366 * 24 * 3600 // seconds

// parseRange parses NAME_age and NAME_incr, in seconds. The result is nil if the request does not ask for samples.
func parseRange(q url.Values, name string) (*stats.Range, error) {
	if !q.Has(name+"_age") && !q.Has(name+"_incr") {
		return nil, nil
	}
	age, err1 := strconv.Atoi(q.Get(name + "_age"))
	incr, err2 := strconv.Atoi(q.Get(name + "_incr"))
	if err1 != nil || err2 != nil || age < 0 || incr <= 0 || age > maxAge || incr > maxAge {
		reason := fmt.Sprintf("%s_age and %s_incr must both be whole seconds, up to a year", name, name)
		return nil, &view.Error{Kind: "bad_request", Reason: reason}
	}
	return &stats.Range{Age: time.Duration(age) * time.Second, Incr: time.Duration(incr) * time.Second}, nil
}

// Write writes the value and the details of each metric. With a history the details include samples.
func Write(e *view.Encoder, snapshot *stats.Snapshot, history *stats.Range, metrics []Metric) {
	var samples []stats.Sample
	if history != nil {
		samples = snapshot.Samples(*history)
	}
	write(e, snapshot, samples, metrics)
}

// WriteSum is Write for the sum of some objects.
func WriteSum(e *view.Encoder, snapshots []stats.Snapshot, history *stats.Range, metrics []Metric) {
	var sum stats.Snapshot
	var samples []stats.Sample
	for i := range snapshots {
		one := &snapshots[i]
		sum.Values.Add(&one.Values)
		sum.Change.Add(&one.Change)
		if history == nil {
			continue
		}
		for j, s := range one.Samples(*history) {
			if j == len(samples) {
				samples = append(samples, stats.Sample{At: s.At})
			}
			samples[j].Add(&s.Values)
		}
	}
	write(e, &sum, samples, metrics)
}

func write(e *view.Encoder, snapshot *stats.Snapshot, samples []stats.Sample, metrics []Metric) {
	for _, m := range metrics {
		e.Int(m.name, snapshot.Get(m.Field))
		if !e.Object(m.details) {
			continue
		}
		if samples == nil {
			e.Float("rate", snapshot.Rate(m.Field))
		} else {
			writeSamples(e, samples, m.Field)
		}
		e.End()
	}
}

func writeSamples(e *view.Encoder, samples []stats.Sample, f stats.Field) {
	d := stats.Sum(samples, f)
	e.Float("avg", d.Avg)
	e.Float("avg_rate", d.AvgRate)
	e.Float("rate", d.Rate)
	for _, s := range view.Objects(e, "samples", samples) {
		e.Int("sample", s.Get(f))
		e.Int("timestamp", s.At.UnixMilli())
	}
}

// WriteMessageStats writes the member message_stats, with the groups that contain a value other than 0. Without such a
// group the member is omitted.
func (o *Options) WriteMessageStats(e *view.Encoder, snapshot *stats.Snapshot, groups ...[]Metric) {
	if o.RatesMode == "none" {
		return
	}
	open := false
	for _, g := range groups {
		for _, m := range g {
			if snapshot.Get(m.Field) == 0 {
				continue
			}
			if !open && !e.Object("message_stats") {
				return
			}
			open = true
			Write(e, snapshot, o.Messages, g)
			break
		}
	}
	if open {
		e.End()
	}
}

// WriteLatency writes the durations of an operation in the last complete interval, in milliseconds. With a history the
// durations of earlier intervals follow. The member is Warren's own.
func WriteLatency(e *view.Encoder, name string, t *stats.Times, now stats.Tick, history *stats.Range) {
	if !e.Object(name) {
		return
	}
	write := func(s stats.Distribution) {
		e.Int("count", s.Count)
		if s.Count > 0 {
			e.Float("median", float64(s.Median)/1000)
			e.Float("p99", float64(s.P99)/1000)
		}
	}
	write(t.LastInterval(now))
	if history != nil {
		for _, s := range view.Objects(e, "samples", t.Distributions(now, *history)) {
			write(s)
			e.Int("timestamp", s.At.UnixMilli())
		}
	}
	e.End()
}

// idleFormat is RabbitMQ's format for the time of the last activity.
const idleFormat = "2006-01-02T15:04:05.000-07:00"

// WriteIdle writes the time of the last activity of an idle object. The member is omitted for an object in use.
func WriteIdle(e *view.Encoder, snapshot *stats.Snapshot) {
	if t := snapshot.Since(); !t.IsZero() && snapshot.Change == (stats.Values{}) {
		e.String("idle_since", t.UTC().Format(idleFormat))
	}
}

// Age returns the milliseconds since a time in Unix milliseconds. The time 0 stands for no time, and has the age 0.
func Age(at int64) int64 {
	if at == 0 {
		return 0
	}
	return max(0, clock.Millis()-at)
}
