package mqtt

import (
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
)

// An answer is what the connection does when a publish, or a write to the MQTT store, is confirmed.
type answer struct {
	action    action
	code      packet.Code // unless a confirm is negative
	id        uint16      // the packet identifier
	confirms  uint8       // how many numbers of the channel the answer still waits for; may be 0
	outcome   protocol.Outcome
	published protocol.Outcome // of the first of these numbers
	partial   bool             // the first number is confirmed
}

// An action is the kind of an answer.
type action uint8

const (
	noAction action = iota
	sendPuback
	sendPubrec
	sendRefusal // a negative PUBREC, after the release of its identifier
	sendPubcomp
	sendPublish // of QoS 2, whose identifier is stored now
	sendPubrel
	freeID // of QoS 2, which the store has forgotten now
)

// answers are the pending answers, in the order of their numbers in the channel. An answer that waits for no number
// only keeps its place, because a client must get its acknowledgements in order. Spec: 4.6.
type answers struct {
	list    fifo[answer]
	refused bool // a message with QoS 2 has had a negative confirm
	ending  bool // the connection ends in place of an acknowledgement, so no PUBACK may follow
}

// answersMax limits the pending answers. A client has no more packet identifiers, so only a broken client gets there.
const answersMax = 1 << 18

// expect adds an answer. The caller is the reader, and has not flushed since it has taken the answer's numbers.
func (c *conn) expect(a answer) {
	c.Out.Lock()
	defer c.Out.Unlock()
	switch n := c.answers.list.len(); {
	case a.confirms > 0:
		c.answers.list.push(a)
	case n == 0:
		c.PrepareAnswer()
		c.answer(a)
	case n < answersMax:
		c.answers.list.push(a)
	case n == answersMax:
		c.answers.list.push(a)
		c.failLater(packet.ReceiveMaximumExceeded, "too many packets wait for their acknowledgements")
	}
}

// AppendConfirms implements protocol.ChannelHandler.
func (c *conn) AppendConfirms(first, last uint64, o protocol.Outcome) {
	list := &c.answers.list
	for n := last - first + 1; list.len() > 0; {
		a := list.at(0)
		for ; n > 0 && a.confirms > 0; n, a.confirms = n-1, a.confirms-1 {
			if !a.partial {
				a.published, a.partial = o, true
			}
			if o != protocol.Accepted && a.outcome != protocol.Failed { // no refusal may hide a write that is in doubt
				a.outcome = o
			}
		}
		if a.confirms > 0 {
			return
		}
		c.answer(list.pop())
	}
}

// answer carries out an answer. Out is locked and prepared.
func (c *conn) answer(a answer) {
	if a.action == sendPubrec && a.outcome != protocol.Accepted && c.persistent != nil {
		c.withdrawMark(a.id)
	}
	switch {
	case a.action == noAction:
	case a.action == sendPuback || a.action == sendPubrec:
		c.answerPublish(a)
	case a.action == freeID:
		c.out.flows.forgotten(a.id)
	case a.outcome == protocol.Failed:
		c.failStore()
	case a.action == sendRefusal:
		c.appendAck(packet.TypePubrec, a.id, a.code)
	case a.action == sendPubcomp:
		if c.persistent != nil && a.outcome == protocol.Accepted {
			a.code = packet.Success // the identifier may be from an earlier connection
		}
		c.appendAck(packet.TypePubcomp, a.id, a.code)
	case a.outcome != protocol.Accepted:
		c.failStore()
	case a.action == sendPublish:
		c.appendSaved(a.id)
	case a.action == sendPubrel:
		c.appendPubrel(a.id)
	}
}

// failStore ends the connection, because the state of QoS 2 is unknown. The client repeats its packets afterwards.
func (c *conn) failStore() {
	c.failLater(packet.UnspecifiedError, "the state of a message with QoS 2 could not be stored")
}

func (c *conn) appendAck(t packet.Type, id uint16, code packet.Code) {
	c.Out.Buf = packet.AppendAck(c.Out.Buf, c.version, t, id, code)
}

// answerPublish sends a PUBACK or a PUBREC.
func (c *conn) answerPublish(a answer) {
	if a.action == sendPuback && a.published == protocol.Accepted && a.outcome == protocol.Rejected {
		a.published = protocol.Rejected // a full store counts as a full queue. For QoS 2 route has checked the store
	}
	switch {
	case a.action == sendPuback && c.answers.ending: // Spec: 4.6
		return
	case a.code.Failed():
	case a.action == sendPubrec && !a.partial && c.answers.refused:
		return // a repetition within the connection, whose first copy may be refused. That copy has its own answer
	case a.published != protocol.Accepted && a.action == sendPubrec:
		c.answers.refused = true
		id, outcome := a.id, a.published // so that a stays on the stack
		c.Interrupt(func() { c.refusedOnce(id, outcome) })
		return
	case a.published == protocol.Failed && c.InOutage(), a.published != protocol.Accepted && c.version < packet.V5:
		c.failPublish(a.published)
		return
	case a.published != protocol.Accepted:
		a.code = packet.QuotaExceeded
	case a.outcome != protocol.Accepted: // the client must repeat the message, or it would not be retained
		c.answers.ending = true
		c.failLater(packet.UnspecifiedError, "a retained message could not be stored")
		return
	}
	if a.action == sendPuback {
		c.appendAck(packet.TypePuback, a.id, a.code)
	} else {
		c.appendAck(packet.TypePubrec, a.id, a.code)
	}
}

// failPublish ends the connection in place of an acknowledgement. A client repeats a publish only in a new connection,
// and never after a reason code. Spec: 4.4. Out is locked.
func (c *conn) failPublish(o protocol.Outcome) {
	if !c.answers.ending {
		c.answers.ending = true
		c.Interrupt(func() { c.fail(errNotPublished(o)) })
	}
}

func errNotPublished(o protocol.Outcome) error {
	why := "a queue cannot store it now"
	if o == protocol.Rejected {
		why = "a queue, the vhost or its store of retained messages is full"
	}
	return packet.Errorf(packet.UnspecifiedError, "a publish is not accepted, and has to be repeated: %s", why)
}

// A fifo is a queue in a slice. The zero value is empty.
type fifo[T any] struct {
	items []T
	head  int
}

func (f *fifo[T]) len() int    { return len(f.items) - f.head }
func (f *fifo[T]) at(i int) *T { return &f.items[f.head+i] }

func (f *fifo[T]) push(item T) {
	if len(f.items) == cap(f.items) && f.head > 0 && f.head >= f.len() {
		f.items, f.head = f.items[:copy(f.items, f.items[f.head:])], 0
	}
	f.items = append(f.items, item)
}

func (f *fifo[T]) pop() T {
	f.head++
	return f.items[f.head-1]
}

// shrink releases the memory of an empty fifo.
func (f *fifo[T]) shrink() {
	if f.len() == 0 {
		*f = fifo[T]{}
	}
}
