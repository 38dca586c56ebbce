package mqtt

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/queue"
)

// A delivery with QoS 2 is a flow of four packets. The client recognises a repeated PUBLISH by its packet
// identifier, until the PUBREL. The queue knows nothing of that: it delivers a message again after a lost connection,
// and after a failover that has undone the settlement. So a persistent session stores each flow:
//
//	delivery ─► store "sent" ─► PUBLISH ─► PUBREC ─► store "released" ─► PUBREL ─► PUBCOMP
//	         ─► settle ─► the settlement is safe ─► delete from the store ─► the identifier is free
//
// A message that comes again finds its flow by its messageID, and continues where the flow was. A session that
// ends with its connection has the same flows without the store.

// A flow is the state of one delivery with QoS 2.
type flow struct {
	message messageID
	serial  uint64 // orders the flows by their first delivery
	tag     uint64 // of the unsettled delivery; 0 if there is none
	packet  []byte // the PUBLISH, while it waits for the store
	id      uint16
	step    step
	verdict protocol.Verdict
	first   bool // the queue has not delivered the message before
}

// A step is the progress of a flow. The values of sent and released are stored.
type step uint8

const (
	sent       step = 1 // waits for the PUBREC
	released   step = 2 // waits for the PUBCOMP
	completed  step = 3 // the client is done; the queue may deliver the message again
	forgetting step = 4 // the queue is done too
)

// flowEntry begins the name of a flow's entry in the store. The packet identifier follows, in two bytes. The
// value is the step and the messageID.
const flowEntry = "qos2/"

func (e *flow) entryName() string {
	return string(binary.BigEndian.AppendUint16([]byte(flowEntry), e.id))
}

// flows are the deliveries with QoS 2 of one connection. Out guards them. The zero value is empty.
type flows struct {
	byID      map[uint16]*flow
	byMessage map[messageID]*flow
	serial    uint64             // of the newest flow
	parked    map[*flow]struct{} // see park
	restored  bool               // flows from the store may still wait for their messages

	// Work for the reader.
	unsaved   []*flow  // their step is to be stored
	unsettled []*flow  // completed, with a tag
	stale     []uint64 // tags that a redelivery has replaced

	// Settlements that may not be safe yet, all in one term of the queue's leader.
	unsafe  []*flow
	term    queue.Term
	syncing bool // a goroutine waits for earlier settlements
}

func (all *flows) add(e *flow) {
	if all.byID == nil {
		all.byID, all.byMessage = map[uint16]*flow{}, map[messageID]*flow{}
	}
	all.serial++
	e.serial, all.byID[e.id], all.byMessage[e.message] = all.serial, e, e
}

func (all *flows) remove(e *flow) {
	delete(all.byID, e.id)
	delete(all.parked, e)
	if all.byMessage[e.message] == e {
		delete(all.byMessage, e.message)
	}
}

// restore adds a flow from the store. id is the end of the entry's name.
func (all *flows) restore(id string, value []byte) {
	if len(id) == 2 && len(value) > len(messageID{}) {
		all.add(&flow{id: uint16(id[0])<<8 | uint16(id[1]), step: step(value[0]), message: messageID(value[1:])})
		all.restored = true
	}
}

// fence keeps the session's earlier connections from changing its flows. Their node may have missed the takeover, and
// their last writes may still be on their way. fence gets the session's entries, and returns the final entries. A
// session without QoS 2 needs no write.
func (c *conn) fence(entries []state.SessionEntry) ([]state.SessionEntry, error) {
	c.epoch = state.NextEpoch(c.srv.env.Broker, c.Since, entries)
	isFlow := func(e state.SessionEntry) bool { return strings.HasPrefix(e.Name, flowEntry) }
	hasQoS2 := slices.ContainsFunc(entries, isFlow) ||
		slices.ContainsFunc(c.subscriptions, func(s subscription) bool { return s.options.QoS() == 2 }) ||
		slices.ContainsFunc(c.shares, func(s *subscription) bool { return s.options.QoS() == 2 })
	if c.epoch == 0 || !hasQoS2 {
		return entries, nil
	}
	err := c.writeStore(func(w state.Writer) error {
		return w.PutEpoch(c.persistent)
	})
	if err != nil {
		return nil, err
	}
	return state.Entries(c.persistent)
}

// begin starts the flow for a delivery. The window leaves most identifiers to completed flows. If these have
// all identifiers, the queue has been unable to store a settlement for very long, and the oldest flow gives way.
func (all *flows) begin(message string, tag uint64, redelivered bool) *flow {
	e := &flow{tag: tag, step: sent, first: !redelivered}
	copy(e.message[:], message)
	if len(all.byID) >= qos2IDs {
		all.remove(all.inOrder()[0])
	}
	for n := all.serial; e.id == 0 || all.byID[e.id] != nil; n++ {
		e.id = uint16(qos1IDs + 1 + n%qos2IDs)
	}
	all.add(e)
	return e
}

func (all *flows) inOrder() []*flow {
	return slices.SortedFunc(maps.Values(all.byID), func(a, b *flow) int { return cmp.Compare(a.serial, b.serial) })
}

// redelivered continues a flow with another delivery of its message. It reports whether the PUBLISH is to be
// repeated. Spec: 4.4. That happens only in a new connection.
func (c *conn) redelivered(e *flow, tag uint64) (repeat bool) {
	all := &c.out.flows
	repeat = e.step == sent && e.tag == 0
	if e.tag != 0 {
		all.stale = append(all.stale, e.tag)
	}
	e.tag, e.first = tag, false
	delete(all.parked, e)
	if e.step >= completed {
		all.unsettled = append(all.unsettled, e)
	}
	c.wake()
	return repeat
}

// endRedeliveries is called for a message that the session's queue delivers for the first time. A queue delivers
// requeued messages first, so the restored flows that still have no message will get none.
func (c *conn) endRedeliveries() {
	all := &c.out.flows
	if !all.restored {
		return
	}
	all.restored = false
	for _, e := range all.inOrder() {
		if e.step == sent && e.tag == 0 {
			c.abandon(e)
		}
	}
}

// abandon releases a flow whose PUBLISH cannot be repeated. The client may be waiting for the PUBREL, and would
// take the next message with that identifier for a duplicate.
func (c *conn) abandon(e *flow) {
	all := &c.out.flows
	delete(all.byMessage, e.message)
	e.message, e.tag, e.step = messageID{}, 0, released
	all.unsaved = append(all.unsaved, e)
	c.wake()
}

// holdUntilSaved keeps the PUBLISH of a new flow until the store has the flow.
func (c *conn) holdUntilSaved(e *flow, publish []byte) {
	e.packet = publish
	c.Out.Withhold(int64(len(publish)))
	c.out.flows.unsaved = append(c.out.flows.unsaved, e)
	c.wake()
}

// appendSaved appends the PUBLISH that holdUntilSaved has kept.
func (c *conn) appendSaved(id uint16) {
	if e := c.out.flows.byID[id]; e != nil {
		c.Out.Withhold(-int64(len(e.packet)))
		c.Out.Buf, e.packet = append(c.Out.Buf, e.packet...), nil
	}
}

func (c *conn) appendPubrel(id uint16) { c.appendAck(packet.TypePubrel, id, packet.Success) }

// repeatPubrels sends the PUBREL of each restored flow that has got so far. Spec: 4.4.
func (c *conn) repeatPubrels() {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.out == nil {
		return
	}
	c.Out.Prepare()
	for _, e := range c.out.flows.inOrder() {
		if e.step == released {
			c.appendPubrel(e.id)
		}
	}
}

// saveFlows stores the steps that the queue's runner has begun.
func (c *conn) saveFlows() error {
	c.Out.Lock()
	var unsaved []*flow
	if c.out != nil {
		unsaved, c.out.flows.unsaved = c.out.flows.unsaved, nil
	}
	c.Out.Unlock()
	for _, e := range unsaved {
		if err := c.save(e); err != nil {
			return err
		}
	}
	return nil
}

// save stores the step of a flow, and then sends the packet of that step. Out is not locked.
func (c *conn) save(e *flow) error {
	c.Out.Lock()
	a, value := answer{action: sendPubrel, id: e.id}, append([]byte{byte(min(e.step, released))}, e.message[:]...)
	if e.step == sent {
		a.action = sendPublish
	}
	c.Out.Unlock()
	if c.persistent != nil {
		if err := c.putEntry(e.entryName(), value, &a); err != nil {
			return err
		}
	}
	c.expect(a)
	return nil
}

// pubrec handles a PUBREC.
func (c *conn) pubrec(id uint16, code packet.Code) error {
	c.Out.Lock()
	all := &c.subscriber().flows
	e := all.byID[id]
	awaited := e != nil && e.step == sent && e.packet == nil
	switch {
	case awaited && code.Failed(): // the flow ends here
		all.complete(e, protocol.Reject)
	case awaited:
		e.step = released
	}
	c.Out.Unlock()
	switch {
	case code.Failed():
	case awaited:
		return c.save(e)
	case e == nil:
		c.send(packet.AppendAck(nil, c.version, packet.TypePubrel, id, packet.PacketIDNotFound))
	}
	return nil
}

// pubcomp handles a PUBCOMP.
func (c *conn) pubcomp(id uint16) {
	c.Out.Lock()
	defer c.Out.Unlock()
	all := &c.subscriber().flows
	if e := all.byID[id]; e != nil && e.step == released {
		all.complete(e, protocol.Ack)
	}
}

func (all *flows) complete(e *flow, verdict protocol.Verdict) {
	e.step, e.verdict = completed, verdict
	if e.tag != 0 {
		all.unsettled = append(all.unsettled, e)
	}
	all.park(e)
}

// settleCompleted settles the deliveries of the completed flows.
func (c *conn) settleCompleted() {
	c.Out.Lock()
	if c.out == nil || len(c.out.flows.unsettled)+len(c.out.flows.stale) == 0 {
		c.Out.Unlock()
		return
	}
	all, d := &c.out.flows, &c.channel.Deliveries
	for _, tag := range all.stale {
		d.SettleLocked(tag, protocol.Ack) // the queue has requeued the delivery, so this only frees the window
	}
	var settlements []settlement
	var handles []queue.Handle
	done := slices.DeleteFunc(all.unsettled, func(e *flow) bool {
		q, handle := d.Origin(e.tag)
		if q != nil {
			settlements, handles = append(settlements, settlement{e.tag, e.verdict}), append(handles, handle)
		}
		e.tag = 0
		return q == nil
	})
	all.unsettled, all.stale = nil, nil
	if c.persistent == nil {
		for _, e := range done {
			all.remove(e)
		}
	} else {
		done = all.withParked(done)
	}
	c.Out.Unlock()

	var term queue.Term
	effective := false
	if c.persistent != nil && len(done) > 0 {
		c.Flush()
		term, effective = c.persistent.Holds(handles)
	}
	c.Out.Lock()
	for _, s := range settlements {
		d.SettleLocked(s.tag, s.verdict)
	}
	switch {
	case !effective:
		all.park(done...)
	case term != all.term:
		all.park(all.unsafe...)
		all.unsafe, all.term = done, term
	default:
		all.unsafe = append(all.unsafe, done...)
	}
	c.Out.Unlock()
	c.syncSettlements()
}

// withParked adds the parked flows that are older than a first delivery in done. If their messages were still in
// the queue, they would have come before that delivery.
func (all *flows) withParked(done []*flow) []*flow {
	var newest uint64
	for _, e := range done {
		if e.first {
			newest = max(newest, e.serial)
		}
	}
	for e := range all.parked {
		if e.serial < newest {
			delete(all.parked, e)
			done = append(done, e)
		}
	}
	return done
}

// park sets aside the completed flows for which no settlement is known to have an effect. Their messages may come
// again.
func (all *flows) park(list ...*flow) {
	for _, e := range list {
		if e.tag == 0 && all.byID[e.id] == e {
			container.Put(&all.parked, e, struct{}{})
		}
	}
}

// forgetDelay is the pause between two rounds of syncSettlements while further flows are underway. A round costs two
// syncs, and no client waits for it as long as there are free identifiers.
const forgetDelay = 50 * time.Millisecond

// syncSettlements has the flows in unsafe forgotten as soon as no failure can undo their settlements.
func (c *conn) syncSettlements() {
	c.Out.Lock()
	all := &c.out.flows
	batch, term := all.unsafe, all.term
	if all.syncing || len(batch) == 0 {
		c.Out.Unlock()
		return
	}
	all.unsafe, all.syncing = nil, true
	busy := len(all.byID) > len(batch) && len(all.byID) < qos2IDs/8
	c.Out.Unlock()
	c.Flush()
	go func() { // ends with the queue's answer
		safe := c.persistent.AwaitSettlements(term)
		if busy {
			time.Sleep(forgetDelay)
		}
		c.Interrupt(func() {
			if c.phase == closed {
				return // the next connection repeats the PUBRELs
			}
			if err := c.forget(batch, safe); err != nil {
				c.fail(err)
			}
		})
	}()
}

// forget deletes flows from the store, if their settlements are safe.
func (c *conn) forget(batch []*flow, safe bool) error {
	c.Out.Lock()
	all := &c.out.flows
	all.syncing = false
	if !safe {
		all.park(batch...)
	}
	batch = slices.DeleteFunc(batch, func(e *flow) bool {
		if !safe || e.step != completed || e.tag != 0 || all.byID[e.id] != e {
			return true
		}
		e.step = forgetting
		return false
	})
	c.Out.Unlock()
	for _, e := range batch {
		a := answer{action: freeID, id: e.id}
		if err := c.deleteEntry(e.entryName(), &a); err != nil {
			return err
		}
		c.expect(a)
	}
	c.syncSettlements()
	return nil
}

// forgotten frees an identifier. If the store still has its entry, the next flow with the identifier replaces it.
func (all *flows) forgotten(id uint16) {
	if e := all.byID[id]; e != nil && e.step == forgetting {
		all.remove(e)
	}
}
