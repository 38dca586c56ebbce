package protocol

import (
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/queue"
)

// A Publisher is the part of a Channel that routes the client's messages and confirms them.
type Publisher struct {
	ch *Channel // immutable

	// owned by the reader
	last      uint64 // in confirm mode: the number of the last publish
	pipeline  pipeline
	entries   []uint32 // in confirm mode: those of Confirms.window for the publishes since the last flush
	published int64    // publishes since the last flush
	dropped   int64    // how many of those were dropped as unroutable

	order     queue.Pipeline    // broken by the first refusal, if inOrder is set; any goroutine may break it
	admission *broker.Admission // of the next publish; nil unless Admit has got one
	inOrder   bool              // see KeepOrder

	// guarded by Out
	listed   bool // the Publisher is in Session.confirmsDue
	confirms Confirms
	watch    stopwatch
}

// Build makes a message for Publish, in a protocol whose frames are not those of AMQP 0-9-1, without allocating. fill
// must append exactly size bytes, the body. Build may flush. The message is valid until the next Flush.
func (s *Session) Build(address, header []byte, size int, fill func([]byte) []byte) *amqp.Message {
	if s.ownSender().Full() {
		s.Flush()
	}
	return s.sender.Build(address, header, size, fill)
}

// Admit admits the channel's next publish ahead of Publish. It is for a large message whose body has not been read yet:
// if the body were read first, each connection of a waiting user could hold a whole message. header and body are sizes
// in bytes. The error is as for Publish.
func (p *Publisher) Admit(header, body int) error {
	if p.admission != nil || p.ch.detached {
		return nil
	}
	cost := admission.Cost{Messages: 1, Bytes: quota.PublishBytes(header, body)}
	a, err := p.ch.session.Admit(admission.Publish, cost)
	if err == nil {
		p.admission = new(a)
	}
	return err
}

// Publish checks the permissions and properties of m, routes it, and collects it for its queues; in a transaction it
// keeps a copy for the commit. m is borrowed until the next Session.Flush. If m has no queue, it is returned if it is
// mandatory, and dropped otherwise.
//
// The error is ErrHold, or for the client. After an error the publish has no number and gets no confirm.
func (p *Publisher) Publish(m *amqp.Message, mandatory bool) error {
	for s := p.ch.session; ; {
		out := broker.Publishing{Message: m, Mandatory: mandatory}
		_, err := p.publish(&out, p.ch.mode)
		if err == ErrHold && out.Admission != (broker.Admission{}) {
			p.admission = new(out.Admission) // or the rates would count the message again
		}
		if err == nil && s.sender.Full() {
			s.Flush()
		}
		if err == nil || !s.sleptFor(err) {
			return err
		}
	}
}

// sleptFor sleeps if err is the wait for a rate, and reports whether it has. Only a client that has closed its
// connection gets such an error: the connection would not wait for held publishes, and has no settlements to pass.
func (s *Session) sleptFor(err error) bool {
	w, ok := err.(*admission.Wait)
	if !ok || w.Refusal != admission.ErrRate {
		return false
	}
	s.PostponeClose(w.Pause)
	if !pulse.Sleep(s.ShuttingDown(), w.Pause) {
		s.sender.Tokens().Overdraft = math.MaxInt64
	}
	return true
}

// A Routing tells where a message has gone.
type Routing struct {
	Routed    bool            // false if the message has no destination
	Permitted bool            // see broker.Publishing. If it is false, the publish must have no other effect
	Only      *exchange.Queue // the destination, if that is exactly one queue
}

func routingOf(out *broker.Publishing, routed bool) Routing {
	r := Routing{Routed: routed, Permitted: out.Permitted}
	if len(out.Queues) == 1 {
		r.Only = out.Queues[0]
	}
	return r
}

// Transfer is Publish for a protocol whose client chooses for each message whether it wants a confirm. The channel must
// have EnableConfirms, and only the confirmed messages get numbers. Transfer never flushes, so the confirm cannot come
// before Transfer has returned.
func (p *Publisher) Transfer(m *amqp.Message, mandatory, confirm bool) (Routing, error) {
	out, mode := broker.Publishing{Message: m, Mandatory: mandatory}, plain
	if confirm {
		mode = confirming
	}
	routed, err := p.publish(&out, mode)
	return routingOf(&out, routed), err
}

// A Submission collects an event in sender, unless it returns an error. One queue answers the event, by calling from
// with number.
type Submission func(sender *broker.Sender, from queue.Publisher, number uint64) error

// Submit gives the next number to a request that goes past the exchanges. Its answer is reported like a confirm, in the
// order of the channel's publishes. The channel must have EnableConfirms. The error is that of request; the request
// then has no number. Submit never flushes.
func (p *Publisher) Submit(request Submission) error {
	s := p.ch.session
	s.publishing = p.ch
	s.published.Store(true)
	if err := request(s.ownSender(), (*queuePublisher)(p), p.last+1); err != nil {
		return err
	}
	p.listUnflushed()
	p.last++
	p.entries = append(p.entries, 1)
	return nil
}

// Await submits a request, and waits for its answer. The outcome is Failed too if the queue has not answered within
// awaitMax, or if the node no longer waits for its clients. The error is that of request.
func (s *Session) Await(request Submission) (Outcome, error) {
	s.SetBusy(true)
	defer s.SetBusy(false)
	answer := make(awaited, 1)
	if err := request(s.ownSender(), answer, 1); err != nil {
		return Failed, err
	}
	s.Flush()
	select {
	case o := <-answer:
		return o, nil
	case <-time.After(awaitMax):
	case <-s.Stopped():
	}
	return Failed, nil
}

// awaitMax leaves time for a failover.
const awaitMax = 30 * time.Second

// awaited receives the answer to one request.
type awaited chan Outcome

// Confirmed implements queue.Publisher.
func (a awaited) Confirmed(_ []uint64, ok bool) { a <- outcomeOf(ok) }

// Refused implements queue.RefusalHandler.
func (a awaited) Refused(uint64, queue.Refusal) { a <- Rejected }

func outcomeOf(confirmed bool) Outcome {
	if confirmed {
		return Accepted
	}
	return Failed
}

// listUnflushed has the next Session.Flush flush p. Call it before the publish or request is counted.
func (p *Publisher) listUnflushed() {
	if p.published == 0 && len(p.entries) == 0 {
		s := p.ch.session
		s.unflushed = append(s.unflushed, p)
	}
}

// begin completes out.
func (p *Publisher) begin(out *broker.Publishing) {
	ch := p.ch
	s := ch.session
	if s.publishing != ch {
		s.publishing = ch
		s.published.Store(true)
	}
	if p.admission != nil {
		out.Admission, p.admission = *p.admission, nil
	}
	out.Back = (*queuePublisher)(p)
	if reply := ch.Deliveries.reply; reply != nil {
		out.ReplyTo = reply.replyName
	}
}

// publish implements Publish and Transfer. routed is true also for a message that is refused.
func (p *Publisher) publish(out *broker.Publishing, as mode) (routed bool, err error) {
	p.begin(out)
	s, m := p.ch.session, out.Message
	sender := s.ownSender()
	switch as {
	case transactional:
		out.Deferred = true
		if err := sender.Route(out); err != nil {
			return true, p.notRouted(err, m, out.Mandatory, as)
		}
		return true, p.ch.deferPublish(out)
	case confirming:
		out.From, out.Number = p.from(), p.last+1
		out.MayWait = p.pipeline.mayWait(out.Number, s.Seconds())
	default:
		out.MayWait = true
	}
	routed, err = sender.Publish(out)
	if err != nil {
		return true, p.notRouted(err, m, out.Mandatory, as)
	}
	p.count(out, routed)
	if as == confirming {
		p.last++
		p.entries = append(p.entries, uint32(len(out.Queues)))
	}
	return routed, nil
}

// notRouted returns the result of Publish for an error of the Sender. On a node that does not know the routes a publish
// is held. When that has taken too long the publish fails, unless the channel has no way to report a failure.
// A full vhost refuses a publish as a full queue does. In a transaction it refuses the publish, and never the commit.
func (p *Publisher) notRouted(err error, m *amqp.Message, mandatory bool, as mode) error {
	ch, entry := p.ch, failedEntry
	switch {
	case err == admission.ErrVHostFull && as == plain:
		p.count(nil, true)
		return nil
	case err == admission.ErrVHostFull && as == confirming:
		entry = rejectedEntry
	case err != broker.ErrRoutesUnknown && !ch.detached:
		return ch.session.holdIfWaits(err)
	case err != broker.ErrRoutesUnknown:
		return err
	case ch.detached: // the connection would not wait for held publishes
		if err := ch.session.service.Broker.AwaitRoutes(); err != nil {
			return err
		}
		return p.Publish(m, mandatory) // waits again only if the node has lost its lease again
	case as == plain || !ch.session.sender.Overdue(m):
		return ErrHold
	case as == transactional:
		return err
	}
	p.order.Break()
	p.count(nil, true)
	p.add(entry)
	return nil
}

// count counts a publish, and returns a mandatory message that was not routed.
func (p *Publisher) count(out *broker.Publishing, routed bool) {
	p.listUnflushed()
	p.published++
	switch {
	case routed:
	case out.Mandatory:
		p.returnMessage(out.Message, amqp.NoRoute, "NO_ROUTE")
	default:
		p.dropped++
	}
}

// returnMessage sends a message back to the client.
func (p *Publisher) returnMessage(m *amqp.Message, code amqp.Code, text string) {
	ch := p.ch
	out := &ch.session.Out
	out.Lock()
	defer out.Unlock()
	ch.counts.Returned++
	if ch.ended || out.Dead() {
		return
	}
	out.Prepare()
	ch.handler.AppendReturn(m, code, text)
	out.Wake()
}

// flush counts the publishes since the last flush. In confirm mode it adds them to the window, before their queues can
// answer.
func (p *Publisher) flush() {
	ch := p.ch
	out := &ch.session.Out
	out.Lock()
	ch.counts.Published += p.published
	ch.counts.Dropped += p.dropped
	ch.counts.Expecting += int64(len(p.entries))
	if len(p.entries) > 0 && !ch.ended {
		p.watch.start(p.confirms.last() + 1)
		for _, entry := range p.entries {
			p.confirms.add(entry)
		}
		p.wakeIfDue()
	}
	out.Unlock()
	p.published, p.dropped, p.entries = 0, 0, p.entries[:0]
	if ch.detached {
		ch.sumDetached()
	}
}

// wakeIfDue wakes the writer if confirms are due. Out is locked.
func (p *Publisher) wakeIfDue() {
	if !p.confirms.due() {
		return
	}
	p.pipeline.answered.Store(p.confirms.resolved)
	s := p.ch.session
	if !p.listed {
		p.listed = true
		s.confirmsDue = append(s.confirmsDue, p)
	}
	s.Out.Wake()
}

// AppendDeferred implements transport.Handler: it appends the confirms that are due. They are encoded this late so that
// one frame covers all that arrive during the previous write.
func (s *Session) AppendDeferred() {
	for i, p := range s.confirmsDue {
		p.listed = false
		p.appendConfirms()
		s.confirmsDue[i] = nil
	}
	s.confirmsDue = s.confirmsDue[:0]
}

// appendConfirms encodes the confirms that are due. Out is locked.
func (p *Publisher) appendConfirms() {
	ch := p.ch
	if ch.ended {
		return
	}
	ch.session.Out.Prepare()
	p.confirms.Report(func(first, last uint64, o Outcome) {
		if o == Accepted {
			ch.counts.Confirmed += int64(last - first + 1)
		}
		ch.handler.AppendConfirms(first, last, o)
	})
	p.watch.end(p.confirms.reported, ch.session.service.Broker.Totals.ConfirmTimes.Histogram)
}

// end sends the confirms that are due, and forgets the other publishes. Out is locked.
func (p *Publisher) end() {
	if out := &p.ch.session.Out; p.confirms.due() && !out.Dead() {
		p.appendConfirms()
		out.Wake()
	}
	p.confirms = Confirms{}
}

// A queuePublisher has the methods of a Publisher that the queues' runners call.
type queuePublisher Publisher

var (
	_ queue.RefusalHandler = (*queuePublisher)(nil)
	_ queue.Buffered       = (*queuePublisher)(nil)
)

// Outbox implements queue.Buffered.
func (p *queuePublisher) Outbox() queue.Outbox { return &p.ch.session.Out }

// Confirmed implements queue.Publisher.
func (p *queuePublisher) Confirmed(numbers []uint64, ok bool) { p.resolve(numbers, outcomeOf(ok)) }

// Refused implements queue.RefusalHandler.
func (p *queuePublisher) Refused(number uint64, _ queue.Refusal) {
	p.resolve([]uint64{number}, Rejected)
}

func (p *queuePublisher) resolve(numbers []uint64, outcome Outcome) {
	out := &p.ch.session.Out
	out.Lock()
	defer out.Unlock()
	if p.ch.ended || out.Dead() {
		return
	}
	for _, n := range numbers {
		p.confirms.Resolve(n, outcome)
	}
	(*Publisher)(p).wakeIfDue()
}

// Return implements broker.Returner.
func (p *queuePublisher) Return(m *amqp.Message, why *amqp.Error) {
	(*Publisher)(p).returnMessage(m, why.Code, why.Error())
}
