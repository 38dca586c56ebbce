package protocol

import (
	"time"

	"github.com/warrenmq/warren/internal/observability/stats"
)

// channelHistory is how long the history of a channel's statistics is kept.
const channelHistory = 10 * time.Minute

// PublishCounts are the counters of publishes, in messages. The queues do not keep them.
type PublishCounts struct {
	Published  int64
	Expecting  int64 // the part of Published for which the client expects a confirm
	Confirmed  int64
	Returned   int64
	Dropped    int64 // as unroutable
	Publishers int64 // level: publishers that are not channels
}

func (n *PublishCounts) values() stats.Values {
	return stats.Values{
		stats.Publish: n.Published, stats.Expecting: n.Expecting, stats.Confirm: n.Confirmed,
		stats.ReturnUnroutable: n.Returned, stats.DropUnroutable: n.Dropped, stats.Publishers: n.Publishers,
	}
}

// add adds the counters of a channel.
func (n *PublishCounts) add(m *PublishCounts) {
	n.Published += m.Published
	n.Expecting += m.Expecting
	n.Confirmed += m.Confirmed
	n.Returned += m.Returned
	n.Dropped += m.Dropped
}

// counts are the message counters of a channel. They are guarded by the mutex of the connection's outbox, which is held
// anyway to deliver, confirm or settle a batch. The reader counts publishes separately, and adds them at each flush.
type counts struct {
	PublishCounts
	deliver, deliverNoAck, redeliver, get, getNoAck, empty, ack int64
}

func (n *counts) sent() int64 { return n.deliver + n.deliverNoAck + n.get + n.getNoAck }

// adopt adds the counters of a channel that leaves the session. Out is locked.
func (s *Session) adopt(n *counts) {
	s.Counts.add(&n.PublishCounts)
	s.Sent += n.sent()
}

func (n *counts) values() stats.Values {
	v := n.PublishCounts.values()
	v[stats.Deliver], v[stats.DeliverNoAck] = n.deliver, n.deliverNoAck
	v[stats.Redeliver], v[stats.Ack] = n.redeliver, n.ack
	v[stats.Get], v[stats.GetNoAck], v[stats.GetEmpty] = n.get, n.getNoAck, n.empty
	return v
}

// sumDetached adds the publishes of a channel that nobody collects any more to the totals of its vhost.
func (ch *Channel) sumDetached() {
	s := ch.session
	s.Out.Lock()
	v := ch.counts.PublishCounts.values()
	ch.counts = counts{}
	s.Out.Unlock()
	s.vhost.Totals.SumFor(s.service.Counters, &v)
}

// count adds n to the protocol's consumers, unless c gets direct replies.
func (d *Deliveries) count(c *Consumer, n int64) {
	if c.queue != nil {
		d.ch.session.service.Counters.Consumers.Add(n)
	}
}

// A stopwatch measures how long a confirm takes, for one publish of a channel at a time.
type stopwatch struct {
	number uint64        // of the publish being measured; 0: none
	since  time.Duration // from stopwatchEpoch
}

var stopwatchEpoch = time.Now()

func (w *stopwatch) start(number uint64) {
	if w.number == 0 {
		w.number, w.since = number, time.Since(stopwatchEpoch)
	}
}

// end records the elapsed time if the measured publish is among those up to confirmed.
func (w *stopwatch) end(confirmed uint64, to *stats.Histogram) {
	if w.number != 0 && w.number <= confirmed {
		to.Add((time.Since(stopwatchEpoch) - w.since).Microseconds())
		w.number = 0
	}
}

// dropHistory drops the history of a channel's statistics, if there is one.
func (s *Session) dropHistory(m *stats.Member) {
	if m != nil {
		s.service.Broker.Totals.Gone(m)
	}
}

// Wrote implements transport.Handler.
func (s *Session) Wrote(n int) {
	if s.isActivity(n) {
		s.reportActivity()
	}
}

// isActivity reports whether a read or write of n bytes was more than a heartbeat.
func (s *Session) isActivity(n int) bool { return n > len(s.service.spec.Heartbeat) }

// reportActivity notifies the collector, unless that is already done. Call it after the counters have been updated.
func (s *Session) reportActivity() {
	if s.statistics != nil && !s.reported.Load() && s.reported.CompareAndSwap(false, true) {
		s.service.Broker.Totals.Active(s.statistics)
	}
}

// Collect implements stats.Source.
func (s *Session) Collect(to *stats.Collector) {
	s.reported.Store(false)
	type sample struct {
		of *stats.Member
		stats.Values
	}
	s.Out.Lock()
	all := make([]sample, 1, 2) // on the stack; most connections have one channel
	all[0] = sample{s.statistics, s.values()}
	for _, ch := range s.channels.all {
		if ch.statistics == nil {
			if ch.counts == (counts{}) {
				continue
			}
			ch.statistics = stats.NewMember(channelHistory, nil)
		}
		all = append(all, sample{ch.statistics, ch.counts.values()})
	}
	s.Out.Unlock()
	for i := range all {
		change := to.Set(all[i].of, &all[i].Values)
		if i == 0 {
			s.vhost.Totals.SumFor(s.service.Counters, &change)
		}
	}
}

// values returns the connection's statistics. Out is locked.
func (s *Session) values() stats.Values {
	total, sent := s.Counts, s.Sent
	var unconfirmed, publishes, settlements int
	for _, ch := range s.channels.all {
		total.add(&ch.counts.PublishCounts)
		sent += ch.counts.sent()
		if ch.counts.Published > 0 {
			total.Publishers++
		}
		unconfirmed += ch.Publisher.confirms.n
		publishes += int(ch.uncommitted.publishes)
		settlements += ch.uncommittedSettlements()
	}
	v := total.values()
	v[stats.Sent], v[stats.Unconfirmed] = sent, int64(unconfirmed)
	v[stats.Uncommitted], v[stats.UncommittedAcks] = int64(publishes), int64(settlements)
	v[stats.ReadBytes], v[stats.Reads], v[stats.WrittenBytes], v[stats.Writes] = s.Traffic()
	return v
}
