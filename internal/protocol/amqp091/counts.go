package amqp091

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/stats"
)

// pastOfChannel is how long the history of a channel's statistics is kept.
const pastOfChannel = 10 * time.Minute

// counts are the message counters of a channel. They are guarded by the mutex of the connection's outbox, which is held
// anyway to deliver, confirm or settle a batch. The reader counts publishes separately and adds them at the end of a
// batch.
type counts struct {
	publish, expecting, confirm, returned, dropped              int64
	deliver, deliverNoAck, redeliver, get, getNoAck, empty, ack int64
}

func (n *counts) values() stats.Values {
	v := n.published()
	v[stats.Deliver], v[stats.DeliverNoAck] = n.deliver, n.deliverNoAck
	v[stats.Redeliver], v[stats.Ack] = n.redeliver, n.ack
	v[stats.Get], v[stats.GetNoAck], v[stats.GetEmpty] = n.get, n.getNoAck, n.empty
	return v
}

// published returns the counters for publishing, which the queues do not keep.
func (n *counts) published() stats.Values {
	return stats.Values{stats.Publish: n.publish, stats.Expecting: n.expecting, stats.Confirm: n.confirm,
		stats.ReturnUnroutable: n.returned, stats.DropUnroutable: n.dropped}
}

// add adds m's counters for publishing. A connection needs no others from its closed channels.
func (n *counts) add(m *counts) {
	n.publish += m.publish
	n.expecting += m.expecting
	n.confirm += m.confirm
	n.returned += m.returned
	n.dropped += m.dropped
}

// A stopwatch measures how long a confirm takes, for one publish of a channel at a time.
type stopwatch struct {
	seq   uint64 // publish being measured; 0: none
	since time.Time
}

func (w *stopwatch) start(seq uint64) {
	if w.seq == 0 {
		w.seq, w.since = seq, time.Now()
	}
}

// end records the elapsed time if the measured publish is among those up to seq, which are confirmed.
func (w *stopwatch) end(seq uint64, to *stats.Histogram) {
	if w.seq != 0 && w.seq <= seq {
		to.Add(time.Since(w.since).Microseconds())
		w.seq = 0
	}
}

// forgetNumbers drops the history of a channel's statistics, if there is one.
func (c *conn) forgetNumbers(past *stats.Member) {
	if past != nil {
		c.srv.opt.Broker.Gone(past)
	}
}

// Wrote implements transport.Handler.
func (c *conn) Wrote(n int) {
	if lively(n) {
		c.active()
	}
}

// active notifies the collector, unless that is already done. Call it after the counters have been updated.
func (c *conn) active() {
	if c.numbers != nil && !c.reported.Load() && c.reported.CompareAndSwap(false, true) {
		c.srv.opt.Broker.Active(c.numbers)
	}
}

// Collect implements stats.Source.
func (c *conn) Collect(to *stats.Collector) {
	c.reported.Store(false)
	type numbers struct {
		of *stats.Member
		stats.Values
	}
	c.Out.Lock()
	all := make([]numbers, 1, 2) // on the stack; most connections have one channel
	all[0] = numbers{c.numbers, c.values()}
	for _, ch := range c.channels {
		if ch.numbers == nil {
			if ch.counts == (counts{}) {
				continue
			}
			ch.numbers = stats.NewMember(pastOfChannel, nil)
		}
		all = append(all, numbers{ch.numbers, ch.counts.values()})
	}
	c.Out.Unlock()
	for i := range all {
		change := to.Set(all[i].of, &all[i].Values)
		if i == 0 {
			c.vhost.Sum(&change)
		}
	}
}

// values returns the connection's numbers. c.Out is locked.
func (c *conn) values() stats.Values {
	v := c.closed.published()
	for _, ch := range c.channels {
		p := ch.counts.published()
		v.Add(&p)
		if ch.counts.publish > 0 {
			v[stats.Publishers]++
		}
		v[stats.Unconfirmed] += int64(ch.confirms.n)
		v[stats.Uncommitted] += int64(ch.held.publishes)
		v[stats.UncommittedAcks] += int64(ch.held.settles)
	}
	v[stats.ReadBytes], v[stats.Reads], v[stats.WrittenBytes], v[stats.Writes] = c.Traffic()
	return v
}

// lively reports whether a read or write of n bytes was more than a heartbeat. Heartbeats do not count as activity.
func lively(n int) bool { return n > amqp.FrameOverhead }
