package metrics

import (
	"math"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// A row is the state of one object at the time of a scrape.
type row struct {
	stats.Values
	// For a queue, the arrival of the message that has waited longest, in Unix milliseconds; 0: none waits.
	oldest                             int64
	capacity                           float64
	persistent                         int
	persistentBytes                    int64
	channels, prefetch, sharedPrefetch int

	kind     queue.Type
	stream   queue.Extent
	segments int64
	missed   broker.Missed
	position broker.Position // of a stream's consumer

	letters deadLetters
	featureUse
	progress
}

// A matrix contains the values of several families for many objects. The text is ordered by family, but each object is
// read only once.
type matrix struct {
	families []*family
	labels   []byte    // labels of all objects, concatenated
	ends     []int     // end of each object's labels
	values   []float64 // NaN: the object has no value

	// For queues only:
	types           []queue.Type
	streamConsumers bool  // a stream has consumers, which may be on this node
	oldest          int64 // arrival of the message that has waited longest, in Unix milliseconds; 0: none waits

	onChannels int64 // for readers only: the consumers that use AMQP
}

// add adds the values of an object, whose labels have just been appended.
func (m *matrix) add(r *row) {
	m.ends = append(m.ends, len(m.labels))
	for _, f := range m.families {
		v := math.NaN()
		switch {
		case !f.scope.covers(r.kind):
		case f.each != nil:
			v = f.each(r)
		default:
			v = float64(r.Get(f.field))
		}
		m.values = append(m.values, v)
	}
}

func (m *matrix) label(name, value string) {
	if n := len(m.ends); n == 0 && len(m.labels) > 0 || n > 0 && len(m.labels) > m.ends[n-1] {
		m.labels = append(m.labels, ',')
	}
	m.labels = appendLabel(m.labels, name, value)
}

// trackOldest updates oldest with the arrival of a queue's oldest message.
func (m *matrix) trackOldest(since int64) {
	if since != 0 && (m.oldest == 0 || since < m.oldest) {
		m.oldest = since
	}
}

// total writes the sum of each family.
func (m *matrix) total(p *page, prefix string) {
	for i, f := range m.families {
		sum := float64(0)
		for k := i; k < len(m.values); k += len(m.families) {
			switch v := m.values[k]; {
			case math.IsNaN(v):
			case f.highest:
				sum = max(sum, v)
			default:
				sum += v
			}
		}
		p.family(f.fullName(prefix), f.kind, f.help)
		p.sample("", sum)
	}
}

func (m *matrix) write(p *page, prefix string) {
	labels := string(m.labels)
	for i, f := range m.families {
		p.family(f.fullName(prefix), f.kind, f.help)
		from := 0
		for k, to := range m.ends {
			if v := m.values[k*len(m.families)+i]; !math.IsNaN(v) {
				p.sample(labels[from:to], v)
			}
			from = to
		}
	}
	if m.types == nil {
		return
	}
	p.family(prefix+"queue_info", gauge, "Each queue with its type.")
	from := 0
	for k, to := range m.ends {
		p.b = append(p.b, p.name...)
		p.b = append(p.b, '{')
		p.b = append(p.b, labels[from:to]...)
		p.b = append(p.b, `,queue_type="`...)
		p.b = append(p.b, m.types[k].Module()...)
		p.b = append(p.b, `",membership="leader"`...)
		p.b = append(p.b, '}')
		p.value(1)
		from = to
	}
}

// A filter selects vhosts; nil selects all.
type filter map[string]bool

func (f filter) passes(vhost string) bool { return f == nil || f[vhost] }

func (h *Handler) vhosts(in filter) (out []*broker.VHost) {
	for _, v := range h.opt.Broker.VHosts() {
		if in.passes(v.Name) {
			out = append(out, v)
		}
	}
	return out
}

// objects reads all objects of a kind.
func (h *Handler) objects(of object, families []*family, in filter) *matrix {
	m := &matrix{families: families}
	r := new(row) // reused, to avoid garbage for ten thousand queues
	switch of {
	case queues:
		m.types = []queue.Type{}
		for _, v := range h.vhosts(in) {
			for t := range v.Table().Queues() {
				q := broker.QueueOf(t)
				st := q.StatsSnapshot()
				m.streamConsumers = m.streamConsumers || st.Consumers > 0 && q.IsStream()
				if st.Proxied {
					continue // exported by the node that leads the queue
				}
				m.label("vhost", v.Name)
				m.label("queue", t.Name)
				*r = row{Values: broker.QueueValues(&st), oldest: st.Oldest, kind: q.Config().Type}
				if r.kind == queue.Stream {
					r.stream, r.segments, r.missed = st.Stream, q.Segments(&st), broker.MissedOf(&st)
				} else {
					r.persistent, r.persistentBytes = q.Persistent()
					r.featureUse, r.letters = usesOf(q, &st), deadLettersOf(q, &st)
				}
				r.progress = progressOf(q, &st)
				if st.Consumers > 0 {
					l := q.StatisticsFrom(&st)
					r.capacity = broker.Capacity(&l, &st)
				}
				m.add(r)
				m.types = append(m.types, r.kind)
				m.trackOldest(st.Oldest)
			}
		}
	case exchanges:
		for _, v := range h.vhosts(in) {
			for x := range v.Table().Exchanges() {
				m.label("vhost", v.Name)
				m.label("exchange", x.Name)
				*r = row{Values: v.ExchangeStatistics(x.Name).Values}
				r.letters.dropped, r.letters.shown = v.DelayedDropped(x.Name)
				if ids, dropped, ok := v.Deduplicated(x.Name); ok {
					r.deduplicates, r.ids, r.Values[stats.Duplicates] = true, ids, int64(dropped)
				}
				m.add(r)
			}
		}
	case connections:
		for _, c := range h.clients(in) {
			info := c.Connection()
			m.label("channel", info.Name) // RabbitMQ's label for connections too
			m.label("connection", info.Name)
			*r = row{Values: info.Statistics.Values, channels: info.Channels}
			m.add(r)
		}
	case channels:
		for _, c := range h.clients(in) {
			for _, info := range c.Channels() {
				*r = row{Values: info.Statistics.Values, prefetch: info.Prefetch, sharedPrefetch: info.GlobalPrefetch}
				r.Values[stats.Consumers], r.Values[stats.Unacked] = int64(len(info.Consumers)), int64(info.Unacked)
				r.Values[stats.Unconfirmed] = int64(info.Unconfirmed)
				r.Values[stats.Uncommitted] = int64(info.UncommittedMessages)
				r.Values[stats.UncommittedAcks] = int64(info.UncommittedAcks)
				m.label("channel", info.Name())
				m.label("vhost", info.VHost)
				m.add(r)
			}
		}
	case readers:
		for _, c := range h.clients(in) {
			m.addReaders(c, r)
		}
	}
	return m
}

func (h *Handler) clients(in filter) (out []broker.Client) {
	for _, c := range h.opt.Broker.Clients() {
		if in.passes(c.VHost()) {
			out = append(out, c)
		}
	}
	return out
}
