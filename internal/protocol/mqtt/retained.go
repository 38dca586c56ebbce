package mqtt

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/queue"
)

// A new subscription gets copies of the retained messages through the session's queue. So the copies have flow control
// and redelivery like any message. The connection fetches the next page only when the client has got the last page. A
// SUBSCRIBE of a few bytes could otherwise fill the disk.

const (
	// A page has pageMin bytes at first. Pages grow up to pageMax while all their messages fit.
	pageMin, pageMax = 4 << 10, 32 << 10
	// A page is fetched while the undelivered copies are below copiesFew and copiesBytes. It fills them up to
	// copiesMax.
	copiesFew, copiesMax = 32, 128
	copiesBytes          = 256 << 10
	// liveMax limits replay.live, whose entries take about liveOverhead bytes each.
	liveMax      = 4096
	liveOverhead = 32
)

// A replay is the state of a connection whose retained messages are on their way. Out guards it.
type replay struct {
	pending []pendingFilter
	copies  int  // are in the queues
	bytes   int  // of the copies that were made since the queues last had none
	full    bool // no further copy fits until the queues have none
	stalled bool // no copy was delivered since the last sweep

	// live has a hash of the body of the last message with the retain flag that was delivered, by a hash of its topic.
	// A copy is read after its binding is made, but may enter the queue behind a newer message. The topic of each
	// undelivered copy has an entry even beyond liveMax, with the hash 0 while there is no such message.
	live map[uint64]uint64
}

// A pendingFilter is a subscription that has not had all its retained messages.
type pendingFilter struct {
	subscription
	cursor string
	bytes  int            // of the next page
	waits  admission.Cost // of the next page, if that has had to wait. It is not fetched again until it is admitted
}

var bodySeed = maphash.MakeSeed()

func hashBody(m *amqp.Message) uint64 {
	var h maphash.Hash
	h.SetSeed(bodySeed)
	h.Write(m.Body)
	for _, part := range m.More() {
		h.Write(part)
	}
	return h.Sum64()
}

// sawLive adds a message to replay.live, if there is room. Out is locked.
func (c *conn) sawLive(topic []byte, m *amqp.Message) {
	live, key := c.replay.live, maphash.Bytes(bodySeed, topic)
	if _, known := live[key]; !known {
		if len(live) >= liveMax || c.OverBudget() {
			return
		}
		c.ChargeMemoryLocked(liveOverhead)
	}
	live[key] = hashBody(m)
}

// resetLive empties replay.live. Out is locked.
func (c *conn) resetLive() {
	c.ChargeMemoryLocked(-liveOverhead * int64(len(c.replay.live)))
	c.replay.live = map[uint64]uint64{}
}

// cancel removes a filter from the pending filters.
func (r *replay) cancel(filter string) {
	r.pending = slices.DeleteFunc(r.pending, func(p pendingFilter) bool { return p.filter == filter })
}

// cancelReplay ends the replay for a filter that is no longer subscribed. So the session's limit of subscriptions also
// limits the pending filters.
func (c *conn) cancelReplay(filter string) {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.replay != nil {
		c.replay.cancel(filter)
	}
}

// beginReplay makes some subscriptions pending. It is called before they are bound, so that replay.live has their first
// messages. continueReplay must follow when they are bound.
func (c *conn) beginReplay(subscriptions []subscription) {
	if len(subscriptions) == 0 {
		return
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.replay == nil {
		c.replay = new(replay)
	}
	r := c.replay
	if r.copies == 0 {
		c.resetLive() // all later copies are read after these messages
	}
	for _, s := range subscriptions {
		r.cancel(s.filter)
		r.pending = append(r.pending, pendingFilter{subscription: s, bytes: pageMin})
	}
}

// continueReplay fetches pages until enough copies are in the queues.
func (c *conn) continueReplay() error {
	for {
		next, ok := c.nextFilter()
		if !ok {
			return nil
		}
		if !slices.Contains(c.subscriptions, next.subscription) {
			continue
		}
		switch err := c.copyPage(&next); {
		case err == protocol.ErrHold:
			c.continueWith(next)
			return nil
		case err != nil:
			return err
		case next.cursor != "":
			c.continueWith(next)
		}
	}
}

// nextFilter takes the first pending filter, if its next page is due. It ends a replay that is complete.
func (c *conn) nextFilter() (next pendingFilter, ok bool) {
	c.Out.Lock()
	defer c.Out.Unlock()
	switch r := c.replay; {
	case r == nil:
	case len(r.pending) > 0 && (r.copies == 0 || !r.full && r.copies < copiesFew && r.bytes < copiesBytes):
		if r.copies == 0 && len(r.live) > liveMax/2 {
			c.resetLive()
		}
		next, r.pending = r.pending[0], r.pending[1:]
		return next, true
	case len(r.pending) == 0 && r.copies == 0:
		c.resetLive()
		c.replay = nil
	}
	return next, false
}

// continueWith makes p the first pending filter.
func (c *conn) continueWith(p pendingFilter) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.replay.pending = slices.Insert(c.replay.pending, 0, p)
}

// copyPage puts the next page of a filter into the subscription's queue, and advances p. Its cursor is "" after the
// last page. The error is protocol.ErrHold, or ends the connection.
func (c *conn) copyPage(p *pendingFilter) (err error) {
	var admitted broker.Admission
	if p.waits.Messages > 0 {
		admitted, err = c.Admit(admission.CopyRetained, p.waits)
		if err != nil {
			return err
		}
	}
	page, cursor, err := state.RetainedPage(c.Access().VHost, p.filter, p.cursor, p.bytes)
	defer state.ReleaseRetained(page)
	q := c.findQueue(c.queueName(p.queue()))
	if err != nil || q == nil {
		p.cursor = ""
		return err
	}
	next := min(2*p.bytes, pageMax)
	if n := c.fitCopies(page, q.Settings()); n < len(page) {
		page, cursor, next = page[:n], page[n].Topic, max(p.bytes/2, pageMin)
	}
	cost := admission.Cost{Messages: len(page), Copies: 1}
	for _, one := range page {
		cost.Bytes += one.Message.Footprint()
	}
	if cost.Messages > p.waits.Messages || cost.Bytes > p.waits.Bytes {
		p.waits = cost
		admitted, err = c.Admit(admission.CopyRetained, cost)
		if err != nil {
			return err
		}
	}
	p.cursor, p.bytes, p.waits = cursor, next, admission.Cost{}
	c.countCopies(page)
	client := clientHash(c.ClientID)
	for _, one := range page {
		m := p.copyOf(one.Message, client)
		defer m.Release(1)
		err = cmp.Or(err, admitted.Add(q, queue.Publish(m, nil, 0)))
	}
	c.Flush()
	return err
}

// fitCopies returns how many messages of a page may be copied now. The copies take at most half of their queue's length
// limits, and leave the rest to live messages. A single copy always fits.
func (c *conn) fitCopies(page []state.Retained, set queue.Settings) int {
	c.Out.Lock()
	defer c.Out.Unlock()
	r := c.replay
	if r.copies == 0 {
		r.bytes = 0
	}
	overHalf := func(n int, limit int64) bool { return limit >= 0 && 2*int64(n) > limit }
	copies, bytes := r.copies, r.bytes
	for n, one := range page {
		copies, bytes = copies+1, bytes+one.Message.Footprint()
		r.full = copies > copiesMax || overHalf(copies, set.MaxLength) || overHalf(bytes, set.MaxBytes)
		if r.full && copies > 1 {
			return n
		}
	}
	return len(page)
}

// countCopies adds the copies of a page to the replay.
func (c *conn) countCopies(page []state.Retained) {
	c.Out.Lock()
	defer c.Out.Unlock()
	r := c.replay
	for _, one := range page {
		r.bytes += one.Message.Footprint()
		key := maphash.String(bodySeed, one.Topic)
		if _, known := r.live[key]; !known {
			c.ChargeMemoryLocked(liveOverhead)
			r.live[key] = 0
		}
	}
	r.copies, r.stalled = r.copies+len(page), false
}

// copyOf returns the copy of a retained message for a subscription, with a reference for the caller.
func (s *subscription) copyOf(retained *amqp.Message, client string) *amqp.Message {
	a, _ := annotationOf(retained)
	qos := min(a.flags.qos(), s.options.QoS())
	a.flags = a.flags&^3 | annotationFlags(qos) | flagCopy
	a.fields[fieldClient], a.fields[fieldMessageID] = client, ""
	if qos == 2 {
		a.fields[fieldMessageID] = newMessageID()
	}
	if s.id != 0 {
		a.fields[fieldSubscription] = string(packet.AppendNumber(nil, packet.SubscriptionID, s.id))
	}
	m := retained.Clone()
	m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationMQTT, string(a.append(nil))))
	return m
}

// chooseCopy completes the choice for a copy of a retained message.
func (c *conn) chooseCopy(ch *choice, from queueIndex, m *amqp.Message) {
	a := &ch.annotation
	ch.consumer = nil // each copy must be counted
	ch.retain, ch.ids = true, append(ch.ids, a.fields[fieldSubscription]...)
	if from == qos1Queue {
		ch.qos = a.flags.qos()
	}
	r := c.replay
	if r == nil {
		return
	}
	// A copy that differs from the live message is older. Or it is newer, and then it comes as a live message too.
	key := maphash.Bytes(bodySeed, ch.topic)
	if hash, known := r.live[key]; hash != 0 {
		ch.discard = hash != hashBody(m)
	} else if known {
		delete(r.live, key)
		c.ChargeMemoryLocked(-liveOverhead)
	}
	r.copies, r.stalled = max(r.copies-1, 0), false
	if r.copies == 0 {
		c.wake()
	}
}

// Sweep implements transport.Handler. A replay would wait for ever for copies that their queue has dropped.
func (c *conn) Sweep(now time.Time) (again bool) {
	again = c.Session.Sweep(now)
	c.Out.Lock()
	defer c.Out.Unlock()
	r := c.replay
	if r == nil {
		return again
	}
	if r.stalled {
		c.Interrupt(c.recountCopies)
	}
	r.stalled = !r.stalled
	return true
}

// recountCopies continues a replay if the session's queues are empty.
func (c *conn) recountCopies() {
	for _, i := range bothQueues {
		if q := c.findQueue(c.queueName(i)); q != nil {
			if st, _ := q.Stats(); st.Ready > 0 {
				return
			}
		}
	}
	c.Out.Lock()
	if c.replay != nil {
		c.replay.copies = 0
	}
	c.Out.Unlock()
	c.catchUp()
}
