package metrics

import (
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// A row is the state of one object at the time of a scrape. All objects of a kind share one row, so that a scrape makes
// no garbage for each object. Values that are costly to find are not in the row: a family finds them if it needs them.
type row struct {
	labels []string // alternating names and values
	stats.Values

	queue           *broker.Queue // nil for other objects, and for the sum of the plain queues
	kind            queue.Type
	stats           queue.Stats
	capacity        float64
	persistent      int
	persistentBytes int64

	exchange                           exchangeState
	channels, prefetch, sharedPrefetch int
	position                           connection.Position // of a stream's consumer
}

// exchangeState is the part of a row about an exchange with a system queue.
type exchangeState struct {
	delays, deduplicates bool
	dropped              int64 // delayed messages
	ids                  int
}

func (r *row) setLabels(labels ...string) { r.labels = append(r.labels[:0], labels...) }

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

// A census has the facts about the whole node that only a pass over its objects finds.
type census struct {
	queues          int   // that the node leads
	oldest          int64 // arrival of the message that has waited longest, in Unix milliseconds; 0: none waits
	streamConsumers bool  // a stream has consumers, which may be on this node
}

// read adds a row for each object of a kind to t, and counts the objects in c.
func (h *Handler) read(of object, in filter, t table, c *census) {
	switch of {
	case queues:
		h.readQueues(in, t, c)
	case exchanges:
		h.readExchanges(in, t)
	case connections:
		h.readConnections(in, t)
	case channels:
		h.readChannels(in, t)
	case readers:
		h.readReaders(in, t)
	}
}

func (h *Handler) readQueues(in filter, t table, c *census) {
	r := new(row)
	for _, v := range h.vhosts(in) {
		for q := range v.QueueParts() {
			r.readQueue(q, t, c)
		}
	}
}

// sumQueues is readQueues for totals. It reads only the queues that are not plain, and adds one row for all others. So
// the value of a summed family must be part of broker.PlainQueues, or else be 0 for each plain queue.
func (h *Handler) sumQueues(t table, c *census) {
	r := new(row)
	plain := h.opt.Broker.SumQueues(func(q *broker.Queue) { r.readQueue(q, t, c) })
	c.queues, c.oldest = c.queues+plain.Count, clock.Sooner(c.oldest, plain.Oldest)
	*r = row{capacity: plain.Capacity, persistent: plain.Persistent, persistentBytes: plain.PersistentBytes}
	t.add(r)
}

// readQueue sets r to the state of q and adds r to t, if this node leads q.
func (r *row) readQueue(q *broker.Queue, t table, c *census) {
	*r = row{labels: r.labels, queue: q, kind: q.Config().Type, stats: q.StatsSnapshot()}
	st := &r.stats
	c.streamConsumers = c.streamConsumers || st.Consumers > 0 && r.kind == queue.Stream
	if st.Proxied {
		return // exported by the node that leads the queue
	}
	c.oldest = clock.Sooner(c.oldest, st.Oldest)
	r.setLabels("vhost", q.VHost().Name, "queue", q.Name())
	index, isPartition := q.PartitionIndex()
	if isPartition {
		r.labels = append(r.labels, "partition", strconv.Itoa(index))
	}
	if index == 0 {
		c.queues++
	}
	r.Values = q.Values(st)
	if r.kind != queue.Stream {
		r.persistent, r.persistentBytes = q.Persistent()
	}
	if st.Consumers > 0 {
		l := q.Statistics(st)
		r.capacity = totals.Capacity(&l, st)
	}
	t.add(r)
}

func (h *Handler) readExchanges(in filter, t table) {
	r := new(row)
	for _, v := range h.vhosts(in) {
		for x := range v.Table().Exchanges() {
			r.setLabels("vhost", v.Name, "exchange", x.Name)
			r.Values, r.exchange = v.Totals.OfExchange(x.Name).Values, exchangeState{}
			r.exchange.dropped, r.exchange.delays = v.DelayedDropped(x.Name)
			if ids, dropped, ok := v.Deduplicated(x.Name); ok {
				r.exchange.deduplicates, r.exchange.ids, r.Values[stats.Duplicates] = true, ids, int64(dropped)
			}
			t.add(r)
		}
	}
}

func (h *Handler) readConnections(in filter, t table) {
	r := new(row)
	for _, c := range h.clients(in) {
		info := c.Connection()
		r.setLabels("channel", info.Name, "connection", info.Name) // RabbitMQ has the first for connections too
		r.Values, r.channels = info.Statistics.Values, info.Channels
		t.add(r)
	}
}

func (h *Handler) readChannels(in filter, t table) {
	r := new(row)
	for _, c := range h.clients(in) {
		for _, info := range connection.ListedChannels(c) {
			r.setLabels("channel", info.Name(), "vhost", info.VHost)
			r.Values, r.prefetch, r.sharedPrefetch = info.Statistics.Values, info.Prefetch, info.GlobalPrefetch
			r.Values[stats.Consumers], r.Values[stats.Unacked] = int64(len(info.Consumers)), int64(info.Unacked)
			r.Values[stats.Unconfirmed] = int64(info.Unconfirmed)
			r.Values[stats.Uncommitted] = int64(info.UncommittedMessages)
			r.Values[stats.UncommittedAcks] = int64(info.UncommittedAcks)
			t.add(r)
		}
	}
}

func (h *Handler) clients(in filter) (out []connection.Client) {
	for _, c := range h.opt.Broker.Clients.All() {
		if in.passes(c.VHost()) {
			out = append(out, c)
		}
	}
	return out
}
