package amqp1

import (
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/jms"
)

// A link carries messages in one direction. It stays in its session until both peers have sent detach. Spec: 2.6.
type link struct {
	// immutable once the link is in its session
	session *session
	handle  uint32
	name    string
	address string    // of the broker's terminus; "" if it has none
	in      *incoming // nil unless the client sends
	out     *outgoing // nil unless the client receives
	bytes   int64     // charged to the user

	temporary    string // name of a queue that is deleted with the link
	subscription string // name of a queue that is deleted if the client closes the link

	detached bool // the link carries nothing any more. The reader sets it with Out locked
}

// Approximate bytes of memory, see docs/reference/limits.md. A link that receives from a queue is a consumer too.
const (
	linkOverhead    = 640
	refusedOverhead = 192 // of a link that waits for the client's detach
)

// The values of the field role.
const (
	roleSender   = false
	roleReceiver = true
)

func isSender(role bool) bool { return !role }

// The values of the fields snd-settle-mode and rcv-settle-mode. Spec: 2.8.2 and 2.8.3.
const (
	sendUnsettled = 0
	sendSettled   = 1
	sendMixed     = 2
	settleFirst   = 0
)

// attach handles the client's attach.
func (s *session) attach(body []byte) error {
	var p amqp10.Attach
	if _, err := p.Decode(body); err != nil {
		return err
	}
	c := s.conn
	switch {
	case s.links[p.Handle] != nil:
		s.fail(faultf(handleInUse, "the handle %d has a link already", p.Handle))
		return nil
	case int64(p.Handle) >= int64(c.srv.opt.LinkMax):
		s.fail(faultf(limitExceeded, "the handle %d is above handle-max %d", p.Handle, c.srv.opt.LinkMax-1))
		return nil
	case !c.HasMemory(refusedOverhead, "a session of AMQP 1.0 is ended"):
		s.fail(errNoMemory("link"))
		return nil
	}
	socket.WakeMonitor() // a declaration may take long
	c.Flush()
	l := &link{session: s, handle: p.Handle, name: p.Name}
	answer := amqp10.Attach{Name: p.Name, Handle: p.Handle, Role: !p.Role, SndSettleMode: p.SndSettleMode}
	if isSender(answer.Role) {
		answer.InitialDeliveryCount = amqp10.Some[uint32](0)
	}
	err := l.open(&p, &answer, len(body))
	if err != nil {
		l.release(protocol.Release)
		if c.turnsAway(err) {
			c.fail(errCutOff)
			return nil
		}
		l = &link{session: s, handle: p.Handle, bytes: refusedOverhead, detached: true}
		answer.Source, answer.Target = nil, nil // both, or go-amqp takes the link for attached
	}
	c.Out.Lock()
	container.Put(&s.links, l.handle, l)
	c.ChargeMemoryLocked(l.bytes)
	c.Out.Unlock()
	s.sendInOrder(&answer)
	if err != nil {
		c.Warn("AMQP 1.0 link refused", faultOf(err).Error(), "link", p.Name)
		s.sendInOrder(&amqp10.Detach{Handle: l.handle, Closed: true, Error: c.encodeFault(err)})
	} else if l.in != nil {
		l.grant()
	}
	return nil
}

// errNoMemory returns the fault for an object that the user's budget has no room for.
func errNoMemory(object string) error {
	return faultf(limitExceeded, "the user's memory budget (warren.budget.connections) has no room for another %s",
		object)
}

// open sets the link up as the client's attach of size bytes asks, and completes the answer.
func (l *link) open(p, answer *amqp10.Attach, size int) error {
	l.bytes = int64(linkOverhead + 2*size) // the link keeps names and addresses from the frame
	switch {
	case !l.session.conn.HasMemory(l.bytes, "a link of AMQP 1.0 is refused"):
		return errNoMemory("link")
	case p.RcvSettleMode != settleFirst:
		return faultf(notImplemented, "rcv-settle-mode second is not supported")
	case isSender(p.Role):
		return l.openIncoming(p, answer)
	}
	return l.openOutgoing(p, answer)
}

// detach handles the client's detach.
func (s *session) detach(body []byte) error {
	var p amqp10.Detach
	if _, err := p.Decode(body); err != nil {
		return err
	}
	l := s.link(p.Handle)
	if l == nil {
		return nil
	}
	c := s.conn
	if !l.detached {
		verdict := protocol.Release
		if p.Error != nil {
			verdict = protocol.RejectRequeue
		}
		l.release(verdict)
		var err error
		if p.Closed && p.Error == nil && l.subscription != "" {
			err = jms.Unsubscribe(&c.Session, l.subscription)
		}
		s.sendInOrder(&amqp10.Detach{Handle: l.handle, Closed: p.Closed, Error: c.encodeFault(err)})
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	delete(s.links, l.handle)
	s.links = protocol.Compacted(s.links, &s.removedLinks)
	s.recent = nil
	c.ChargeMemoryLocked(-l.bytes)
	return nil
}

// fail detaches the link with an error.
func (l *link) fail(err error) {
	if l.detached {
		return
	}
	c := l.session.conn
	c.Warn("AMQP 1.0 link detached", faultOf(err).Error(), "link", l.name)
	l.release(protocol.Release)
	if l.out != nil {
		c.Out.Lock()
		l.session.requeuedUpTo = l.session.Deliveries.LastTag()
		c.Out.Unlock()
	}
	// A durable subscription outlives the link, and closed would tell the client otherwise.
	l.session.sendInOrder(&amqp10.Detach{Handle: l.handle, Closed: l.subscription == "", Error: c.encodeFault(err)})
}

// release ends the link in a session that goes on. The unsettled deliveries get the verdict.
func (l *link) release(verdict protocol.Verdict) {
	c := l.session.conn
	socket.WakeMonitor() // requeuing may take long
	l.stop()
	c.rollbackAllOf(l)
	if l.out != nil {
		l.session.Deliveries.EndCredited(&l.out.credit, verdict)
	}
	if l.temporary != "" {
		c.deleteTemporary(l.temporary)
	}
}

// stop is the part of release that concerns no queue. It may be called twice.
func (l *link) stop() {
	if l.detached {
		return
	}
	out := &l.session.conn.Out
	out.Lock()
	l.detached = true
	out.Unlock()
	if l.in != nil && l.in.receiving {
		l.session.conn.doom(l.in.current.transaction, errIncomplete)
		l.dropIncomplete()
	}
	if l.out != nil {
		l.stopOutgoing()
	}
}
