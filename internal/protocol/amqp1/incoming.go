package amqp1

import (
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
)

// incoming is the state of a link on which the client sends. The reader owns it.
type incoming struct {
	node       node
	address    address // of an addressedNode
	settleMode uint8   // as the client has announced it. It is immutable, like the fields above

	count uint32 // delivery-count
	limit uint32 // count at which the credit ends
	shown progress
	// revoked is true once an alarm has taken the credit back. From then on a message without credit is no fault: the
	// message may have been in transit, and go-amqp takes a credit below its messages in transit for four billion.
	revoked bool

	current   delivery // its payload has the frames so far
	receiving bool     // further frames of current will come
}

// A node is the kind of the broker's terminus of an incoming link.
type node uint8

const (
	addressedNode node = iota
	relayNode          // the anonymous terminus: each message has its own address
	managementNode
	coordinatorNode
)

func (n node) publishes() bool { return n == addressedNode || n == relayNode }

// A delivery is a message from the client.
type delivery struct {
	link        *link
	id          uint32
	format      uint32
	settled     bool
	wasHeld     bool   // all deliveries that are still held have come later
	transaction uint64 // id; 0: none
	payload     []byte
}

// senderCredit is the credit of a client's sender, in messages. It is renewed when half is used. The log syncs all that
// has arrived at once, so a small credit would mean small batches.
const senderCredit = 2048

// transfer handles the client's transfer.
func (s *session) transfer(body []byte) error {
	var p amqp10.Transfer
	payload, err := p.DecodeUsual(body)
	if err != nil {
		return err
	}
	s.nextIncomingID++
	s.incomingLeft--
	s.showWindow()
	if s.incomingLeft < incomingWindow/2 {
		s.sendFlow()
	}
	l := s.recent
	if l == nil || l.handle != p.Handle {
		l = s.link(p.Handle)
		s.recent = l
	}
	switch {
	case l == nil:
	case l.detached: // the client has not seen the detach yet
		s.conn.doom(transactionOf(p.State), faultf(illegalState, "a message was sent on a detached link"))
	case l.in == nil:
		l.fail(faultf(illegalState, "a receiver cannot send transfers"))
	default:
		if err := l.receive(&p, payload); err != nil {
			s.conn.doom(l.in.current.transaction, err)
			l.fail(err)
		}
	}
	return nil
}

// receive handles one frame of a message. An error ends the link.
func (l *link) receive(p *amqp10.Transfer, payload []byte) error {
	in, c := l.in, l.session.conn
	d := &in.current
	if !in.receiving {
		*d = delivery{link: l, id: p.DeliveryID.Value, format: p.MessageFormat.Value}
	}
	d.settled = d.settled || p.Settled
	if p.State != nil {
		d.transaction = transactionOf(p.State)
	}
	switch size := len(d.payload) + len(payload); {
	case !in.receiving && !p.DeliveryID.Set:
		return faultf(invalidField, "the first transfer of a message lacks its delivery-id")
	case !in.receiving && in.count == in.limit && !in.revoked:
		return faultf(transferLimitExceeded, "a message was sent without credit")
	case p.DeliveryID.Or(d.id) != d.id:
		return faultf(invalidField, "delivery %d begins before delivery %d is complete", p.DeliveryID.Value, d.id)
	case int64(size) > c.srv.service.MaxMessageSize:
		return faultf(messageSizeExceeded, "message size %d is larger than configured max size %d", size,
			c.srv.service.MaxMessageSize)
	case !in.receiving:
		if in.count == in.limit {
			in.limit++
		}
		in.count++
		in.showCredit()
	}
	if !p.Aborted && (p.More || in.receiving) {
		l.addIncomplete(payload)
		payload = d.payload
	}
	if p.More && !p.Aborted {
		return nil
	}
	complete := *d
	complete.payload = payload
	l.dropIncomplete()
	if !p.Aborted {
		c.take(&complete)
	}
	if in.limit-in.count <= senderCredit/2 {
		l.grant()
	}
	return nil
}

// incomplete is the memory of a connection's messages that have arrived in part.
type incomplete struct {
	links []*link
	bytes int
}

// addIncomplete appends the payload of a frame to the current delivery.
func (l *link) addIncomplete(payload []byte) {
	all, d := &l.session.conn.incomplete, &l.in.current
	if !l.in.receiving {
		l.in.receiving, all.links = true, append(all.links, l)
	}
	all.bytes -= cap(d.payload)
	if cap(d.payload)-len(d.payload) < len(payload) {
		d.payload = slices.Grow(d.payload, max(len(payload), len(d.payload)/2))
	}
	d.payload = append(d.payload, payload...)
	all.bytes += cap(d.payload)
}

// dropIncomplete forgets the frames of the current delivery.
func (l *link) dropIncomplete() {
	if !l.in.receiving {
		return
	}
	all := &l.session.conn.incomplete
	all.bytes -= cap(l.in.current.payload)
	all.links = slices.DeleteFunc(all.links, func(other *link) bool { return other == l })
	l.in.receiving, l.in.current.payload = false, nil
}

// checkIncomplete charges the incomplete messages. It returns an error if the user has no room, and the messages need
// more memory than any single message can. The connection that has the user's turn could otherwise grow without a
// limit, by interleaving messages on many links.
func (c *conn) checkIncomplete() error {
	const slack = 1 << 20
	all := &c.incomplete
	c.Retains(all.bytes)
	if all.bytes <= slack || !c.InputOverBudget() {
		return nil
	}
	largest := 0
	for _, l := range all.links {
		largest = max(largest, cap(l.in.current.payload))
	}
	if all.bytes <= largest+slack {
		return nil
	}
	return faultf(limitExceeded,
		"%d incomplete messages need %d bytes, which exceeds the user's memory budget (warren.budget.buffers)",
		len(all.links), all.bytes)
}

// stopsAtAlarms reports whether an alarm holds all messages of the link.
func (in *incoming) stopsAtAlarms() bool {
	return in.node.publishes() && !broker.IsDecision(in.address.encoded)
}

// grant renews the credit of the link, unless its publishes would have to be held.
func (l *link) grant() {
	in, c := l.in, l.session.conn
	switch {
	case l.detached:
	case in.stopsAtAlarms() && (c.held.Len() > 0 || c.Blocked() != ""):
		c.held.creditDue = true
	default:
		in.limit = in.count + senderCredit
		in.showCredit()
		l.sendCredit()
	}
}

// revoke takes the credit of the link back, so that the client keeps its messages during an alarm.
func (l *link) revoke() {
	in := l.in
	if l.detached || !in.stopsAtAlarms() || in.limit == in.count {
		return
	}
	in.limit, in.revoked, l.session.conn.held.creditDue = in.count, true, true
	in.showCredit()
	l.sendCredit()
}

// sendCredit sends the state of an incoming link.
func (l *link) sendCredit() {
	in, out := l.in, &l.session.conn.Out
	out.Lock()
	defer out.Unlock()
	l.session.appendLinkFlow(l, amqp10.Flow{
		DeliveryCount: amqp10.Some(in.count), LinkCredit: amqp10.Some(in.limit - in.count),
	})
}

// senderFlow handles a flow from the client's sender, which may give up credit by advancing its delivery-count.
func (l *link) senderFlow(p *amqp10.Flow) {
	in := l.in
	if skipped := p.DeliveryCount.Or(in.count) - in.count; skipped <= in.limit-in.count && !in.receiving {
		in.count += skipped
		in.showCredit()
	}
	if in.limit-in.count <= senderCredit/2 {
		l.grant()
	}
	if p.Echo {
		l.sendCredit()
	}
}

// take handles a complete message, or holds it.
func (c *conn) take(d *delivery) {
	if d.link.in.node.publishes() && c.held.Len() > 0 || !c.tryTake(d) {
		c.hold(d)
	}
}

// tryTake handles a complete message. It returns false if the message has to be held; nothing has happened then.
func (c *conn) tryTake(d *delivery) bool {
	node := d.link.in.node
	var m amqp10.Message
	var err error
	if node == managementNode {
		m.Parse(d.payload) // RabbitMQ's Python client sends the body of a request before its properties
	} else {
		err = m.ParseTransfer(d.payload)
	}
	switch {
	case d.format != 0:
		err = faultf(notImplemented, "message-format %#x is not supported", d.format)
	case err != nil:
		err = faultf(decodeError, "%v", err)
	case node == managementNode:
		err = c.manage(d, &m)
	case node == coordinatorNode:
		err = c.coordinate(d, &m)
	default:
		err = c.publish(d, &m)
	}
	switch {
	case err == nil, err == protocol.ErrHold:
	case node.publishes() && c.turnsAway(err):
		c.doom(d.transaction, err)
		c.turnAway()
	default:
		c.refuse(d, &m, faultOf(err))
	}
	return err != protocol.ErrHold
}

// turnAway has the reader close the connection with errCutOff. Any goroutine may call it.
func (c *conn) turnAway() { c.Interrupt(func() { c.fail(errCutOff) }) }

// refuse tells the client that a message is not taken. The link ends if the message is settled, or if the link's
// further messages would fail too. A missing permission also ends a link without an address, because only that gives
// RabbitMQ's clients their security exception. JMS gets its exception from the outcome, and keeps its producer.
func (c *conn) refuse(d *delivery, m *amqp10.Message, f *fault) {
	c.doom(d.transaction, f)
	lasting := f.Condition == unauthorized || f.Condition == notFound || f.Condition == resourceDeleted
	if d.settled && d.link.detached { // it was held
		c.Warn("AMQP 1.0 message dropped", f.Error(), "link", d.link.name)
	}
	forbidden := f.Condition == unauthorized && m.JMSDestination() == amqp10.NoDestination
	if d.settled || forbidden || lasting && d.link.in.node == addressedNode {
		d.link.fail(f)
		return
	}
	d.answer(amqp10.Encode(&amqp10.Rejected{Error: c.encodeFault(f)}))
}

// The outcomes without fields.
var (
	accepted = amqp10.Encode(&amqp10.Accepted{})
	released = amqp10.Encode(&amqp10.Released{})
)

// answer settles the delivery with an outcome, at once.
func (d *delivery) answer(outcome amqp10.Raw) {
	s := d.link.session
	if d.settled || s.ending {
		return
	}
	if d.transaction != 0 {
		var id transactionID
		var scratch [32]byte
		state := amqp10.TransactionalState{TxnID: id.set(d.transaction), Outcome: outcome}
		outcome = state.Append(scratch[:0])
	}
	s.conn.Out.Lock()
	defer s.conn.Out.Unlock()
	s.conn.PrepareAnswer()
	s.appendDisposition(roleReceiver, d.id, d.id, outcome)
}

// appendDisposition appends the frame that settles a range of deliveries. Out is locked and prepared.
func (s *session) appendDisposition(role bool, first, last uint32, state amqp10.Raw) {
	p := amqp10.Disposition{Role: role, First: first, Settled: true, State: state}
	if last != first {
		p.Last = amqp10.Some(last)
	}
	out := &s.conn.Out
	at := len(out.Buf)
	out.Buf = p.Append(amqp10.BeginFrame(out.Buf, amqp10.FrameAMQP, s.channel))
	amqp10.SetFrameSize(out.Buf[at:], len(out.Buf)-at)
}

// scratchMax is the largest capacity of conn.scratch that is kept, in bytes.
const scratchMax = 16 << 10

// publish publishes the message m of a delivery. The error is protocol.ErrHold, or for the client.
func (c *conn) publish(d *delivery, m *amqp10.Message) error {
	a := &d.link.in.address
	c.scratch = c.scratch[:0]
	if d.link.in.node == relayNode || a.form == amqp.PathExchange {
		own, err := c.addressOf(d.link.in, m)
		if err != nil {
			return err
		}
		a = &own
	}
	if err := c.checkUser(m); err != nil {
		return err
	}
	if err := c.prepareTarget(a); err != nil {
		return err
	}
	topic := a.jms && !a.isQueue()
	var extra amqp.RawTable
	if topic {
		extra = c.containerHeader()
	}
	at := len(c.scratch) // behind the address
	header := m.AppendStoredHeader(c.scratch, extra)
	message := c.Build(a.encoded, header[at:], m.BodySize(), m.AppendBody)
	if cap(header) <= scratchMax {
		c.scratch = header
	}
	if err := message.CheckHeader(); err != nil {
		return err
	}
	if d.transaction != 0 {
		return c.publishInTransaction(d, a, message)
	}
	s := d.link.session
	// For JMS a topic without subscribers is no fault.
	routing, err := s.Publisher.Transfer(message, !d.settled && !topic, !d.settled)
	if err != nil {
		return err
	}
	var gone error
	if !routing.Routed {
		gone = c.errUnroutable(d, a)
	}
	if !d.settled {
		c.Out.Lock()
		s.unconfirmed.add(publishResult{d.id, d.link.handle, !routing.Routed && !topic, routing.Only})
		c.Out.Unlock()
	}
	if gone != nil && (d.settled || d.link.in.node == addressedNode) {
		d.link.fail(gone)
	}
	return nil
}

// addressOf returns an address that depends on the message. The address is in c.scratch, which is empty before.
func (c *conn) addressOf(in *incoming, m *amqp10.Message) (a address, err error) {
	a = in.address
	if in.node == relayNode {
		to, ok := m.Property(amqp10.To).Text()
		if !ok {
			return a, faultf(preconditionFailed, "a message needs the property to if its link has no target address")
		}
		a, err = parseAddress(c.scratch, to, m.JMSDestination())
		c.scratch = a.encoded
	}
	if err != nil || a.form != amqp.PathExchange {
		return a, err
	}
	subject, _ := m.Property(amqp10.Subject).Text()
	if len(subject) > nameMax {
		return a, faultf(invalidField, "the subject is the routing key, and may have at most %d bytes", nameMax)
	}
	c.scratch = append(c.scratch[:0], a.encoded[:len(a.encoded)-1]...) // without the length of the empty key
	c.scratch = append(append(c.scratch, byte(len(subject))), subject...)
	a.encoded = c.scratch
	return a, nil
}

// checkUser returns an error if m has the user-id of another user. The broker checks that too, but with the error of a
// malformed message.
func (c *conn) checkUser(m *amqp10.Message) error {
	name, _ := m.Property(amqp10.UserID).Text()
	if len(name) == 0 || string(name) == c.User() || c.Access().User.HasTag("impersonator") {
		return nil
	}
	return faultf(unauthorized, "user_id property set to '%s' but authenticated user was '%s'", string(name), c.User())
}

// errUnroutable returns the fault for a message without a destination if its queue has been deleted, and else nil.
func (c *conn) errUnroutable(d *delivery, a *address) error {
	_, name := a.split()
	switch {
	case !a.isQueue() || protocol.IsReply(name):
		return nil
	case d.link.in.node == addressedNode:
		return faultf(resourceDeleted, "queue '%s' in vhost '%s' was deleted", string(name), c.VHost())
	case a.jms:
		return faultf(notFound, "no queue '%s' in vhost '%s'", string(name), c.VHost())
	}
	return nil
}

// unconfirmed has the deliveries of a session that wait for their queues, in the order of the channel's confirms.
type unconfirmed struct {
	list []publishResult
	head int
	box  *[]publishResult // from resultLists, or nil
}

// resultLists has the long lists of sessions that wait for nothing. No budget is charged for an empty list.
var resultLists sync.Pool // of *[]publishResult

// A publishResult is what routing has found out about a delivery.
type publishResult struct {
	id, handle uint32
	unroutable bool
	only       *exchange.Queue // nil unless the message has gone to exactly one queue
}

func (u *unconfirmed) add(r publishResult) {
	if u.list == nil {
		if box, ok := resultLists.Get().(*[]publishResult); ok {
			u.list, u.box = *box, box
		}
	}
	if len(u.list) == cap(u.list) && u.head > len(u.list)/2 {
		u.list, u.head = slices.Delete(u.list, 0, u.head), 0
	}
	u.list = append(u.list, r)
}

// drop removes the first n deliveries.
func (u *unconfirmed) drop(n int) {
	clear(u.list[u.head : u.head+n])
	u.head += n
	if u.head < len(u.list) {
		return
	}
	u.list, u.head = u.list[:0], 0
	const short = 16
	if cap(u.list) <= short {
		return
	}
	if u.box == nil {
		u.box = new([]publishResult)
	}
	if cap(u.list) <= 4*senderCredit {
		*u.box = u.list
		resultLists.Put(u.box)
	}
	*u = unconfirmed{}
}

// AppendConfirms implements protocol.ChannelHandler. One disposition settles each run of consecutive delivery-ids.
func (s *session) AppendConfirms(first, last uint64, o protocol.Outcome) {
	n := int(last - first + 1)
	if o == protocol.Failed && s.conn.InOutage() {
		s.unconfirmed.drop(n)
		s.conn.turnAway()
		return
	}
	for list := s.unconfirmed.list[s.unconfirmed.head:][:n]; len(list) > 0; {
		r, run := list[0], 1
		for run < len(list) && list[run].id == r.id+uint32(run) && list[run].unroutable == r.unroutable &&
			(o == protocol.Accepted || list[run].only == r.only) {
			run++
		}
		s.appendDisposition(roleReceiver, r.id, r.id+uint32(run-1), s.outcomeOf(r, o))
		list = list[run:]
	}
	s.unconfirmed.drop(n)
}

func (s *session) outcomeOf(r publishResult, o protocol.Outcome) amqp10.Raw {
	switch {
	case o == protocol.Accepted && r.unroutable:
		return released
	case o == protocol.Accepted:
		return accepted
	}
	const why = "has refused the message: the queue or its vhost is full, or the queue cannot store messages now"
	f := faultf(limitExceeded, "a queue "+why)
	switch {
	case r.only == nil:
	case r.only.Name == "": // a system queue
		f = faultf(preconditionFailed, "the message's transaction, delay or deduplication has refused it: "+
			"the transaction is decided already, or a limit is reached, or a queue cannot store messages now")
	default:
		f = faultf(limitExceeded, "queue '%s' "+why, r.only.Name)
	}
	return amqp10.Encode(&amqp10.Rejected{Error: s.conn.encodeFault(f)})
}

// AppendReturn implements protocol.ChannelHandler. The outcome of the message tells the client.
func (*session) AppendReturn(*amqp.Message, amqp.Code, string) {}
