package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/record"
)

// A Publishing is a message that a client publishes, by any protocol.
type Publishing struct {
	Message   *amqp.Message   // complete, and borrowed until the next Flush; Route may replace it
	Mandatory bool            // the client is notified if it is unroutable
	ReplyTo   string          // name for direct replies to the client, see reply.Registry.Open; "" if it takes none
	From      queue.Publisher // gets an answer from each of Queues; may be nil
	Number    uint64          // of the message, in these answers
	Back      Returner        // takes the message back if its transaction refuses it; may be nil
	MayWait   bool            // see queue.Event.MayWait
	Deferred  bool            // it is sent at the commit of a transaction
	Admission Admission       // for admission.Publish, if the client has got one before it has sent the body

	// Set by Route.

	Permitted bool // the user may publish it, even in a full vhost. Clear it if the publish is refused after all

	Queues []*exchange.Queue // destinations, valid until the next Route
	keys   []string          // of CC and BCC
	needed bool              // From gets a refusal if the only queue is deleted: see queue.PublishNeeded
	part   txPart
	counts *totals.Exchange // of the exchange
}

// Unbounded reports whether the answer to p, which is routed, may never come, because it goes to a stream in a cluster.
func (s *Sender) Unbounded(p *Publishing) bool {
	return slices.ContainsFunc(p.Queues, func(q *exchange.Queue) bool { return QueueOf(q).MayNeverConfirm() })
}

// Publish checks the permissions and properties of p, routes it, and collects it for its queues until the next Flush.
// It reports whether the message has a destination. An error is for the client; then nothing has happened.
//
// Publish consists of Route and Send. None of these methods allocates memory for a message without headers.
func (s *Sender) Publish(p *Publishing) (routed bool, err error) {
	if err := s.Route(p); err != nil {
		return false, err
	}
	return s.Send(p), nil
}

// Route checks p, finds its queues and admits it. From here on the message counts as published, for statistics and
// traces.
//
// After an *admission.Wait the caller may keep the message and try again. So it may after ErrRoutesUnknown, when the
// watchers of the Alarms are called. After admission.ErrVHostFull the publish counts as refused by its queues.
func (s *Sender) Route(p *Publishing) error {
	if !s.current {
		if err := s.checkRoutes(); err != nil {
			return err
		}
	}
	if x, key := amqp.SplitAddress(p.Message.Address); len(x) == 0 && amqp.MayBeReplyPath(key) {
		if err := s.resolveReply(p, key); err != nil {
			return err
		}
	}
	m := p.Message
	var f amqp.RawProperties
	if err := f.Parse(m.Header); err != nil {
		return err
	}
	if f.Flags&amqp.FlagSections != 0 && !s.Sections {
		return amqp.ErrFlags(f.Flags)
	}
	m.CacheProperties(&f)
	x, key := amqp.SplitAddress(m.Address)
	r, err := s.route(m.Address, x)
	if err != nil {
		return cmp.Or(s.access.MayWrite(auth.Exchange, string(x)), err)
	}
	if err := s.access.MayPublish(r.exchange, key); err != nil {
		return err
	}
	p.Permitted = true
	if r.toTopic {
		if _, _, has := f.Headers.Lookup(amqp.KeyHeader); !has { // a record keeps its key at any later address
			header := amqp.AppendHeaderWithKey(nil, m.Header, amqp.KeyOf(x, key, f.Headers))
			if err := s.replace(p, m.Address, header); err != nil {
				return err
			}
			return s.Route(p)
		}
	}
	s.msg = exchange.Msg{} // and then field by field: a literal is built on the stack and copied, which stalls the CPU
	s.msg.Key, s.msg.Headers, s.msg.Deduplicate = amqp.StringView(key), f.Headers, true
	s.msg.Timestamp, s.msg.HasTimestamp = f.Timestamp, f.Flags&amqp.FlagTimestamp != 0
	if !f.Plain() {
		m, err = s.access.accept(m, &f, &s.msg, p.ReplyTo)
		if err != nil {
			return err
		}
		if m != p.Message {
			s.made = append(s.made, m)
			p.Message = m
		}
		if err := s.access.mayUseExtraKeys(r.exchange, &s.msg); err != nil {
			return err
		}
		if err := checkForwardedKeys(m, r.exchange, s.msg.ExtraKeys); err != nil {
			return err
		}
		if m.Features&(amqp.Sequenced|amqp.DeadLettered) == amqp.Sequenced {
			s.identifyProducer(m)
		}
		var schedule *Queue
		if f.Flags&amqp.FlagSections != 0 {
			schedule, err = s.scheduleFor(m, r) // a prepared message needs the queue too, at its commit
			if err != nil {
				return err
			}
		}
		if m.Features&amqp.Transactional != 0 {
			if routed, err := s.routeTransactional(p, r); routed || err != nil {
				return err
			}
		}
		if schedule != nil {
			return s.routeScheduled(p, r, schedule)
		}
	}
	if len(x) == 0 && string(key) == Transactions {
		return amqp.Errorf(amqp.PreconditionFailed, "a decision needs the header '%s'", amqp.TransactionHeader)
	}
	found, watched := s.find(r, m)
	if !s.gate.IsOpen() {
		if err := s.admitPublish(p, len(found)); err != nil {
			return err
		}
	}
	if watched {
		s.record(m)
	}
	p.Queues, p.keys, p.counts = found, s.msg.ExtraKeys, r.traffic
	s.counted(r, m, p.Queues)
	p.needed = p.From != nil && len(p.Queues) == 1 && (p.Mandatory || r.exchange.Alternate() != "")
	return nil
}

// admitPublish admits p for a number of queues.
//
// A message with a sequence number waits in a full vhost. Its queues would not learn of a refusal. They close old gaps,
// and would then confirm the repeated message as a duplicate. A transaction does not wait, because its own messages may
// be filling the vhost. A decision frees resources, unless it is kept for a commit.
func (s *Sender) admitPublish(p *Publishing, queues int) error {
	e, m := admission.Publish, p.Message
	if IsDecision(m.Address) && !p.Deferred {
		e = admission.Decide
	}
	_, err := s.Admit(e, admission.Cost{
		Messages: 1, Bytes: quota.PublishBytes(len(m.Header), m.Size), Copies: queues,
		Ordered: m.Features&amqp.Sequenced != 0 && !p.Deferred, Paid: p.Admission == Admission{s, admission.Publish},
	})
	return err
}

// replace gives the message of p another address or content header. The error is for the client.
func (s *Sender) replace(p *Publishing, address, header []byte) error {
	m, err := p.Message.Rewrite(address, header)
	if err == nil {
		s.made, p.Message = append(s.made, m), m
	}
	return err
}

// forwardedWordsMax limits the words in the keys of CC and BCC, for a message that a system queue will route. Each word
// costs a step through the patterns of topic exchanges, and the messages of other users wait meanwhile.
const forwardedWordsMax = 1024

// checkForwardedKeys returns the client's error if m, published to x, has too many words in keys.
func checkForwardedKeys(m *amqp.Message, x *exchange.Exchange, keys []string) error {
	if len(keys) == 0 || m.Features&amqp.Transactional == 0 && x.SystemQueue() == nil {
		return nil
	}
	return checkKeyWords(keys)
}

// checkRoutedLater returns the client's error if a system queue could not store or route the keys of CC and BCC of m.
func checkRoutedLater(m *amqp.Message, keys []string) error {
	if !record.KeysFit(m.Annotations().BCC()) {
		return errLongBCC()
	}
	return checkKeyWords(keys)
}

func checkKeyWords(keys []string) error {
	words := 0
	for _, key := range keys {
		words += 1 + strings.Count(key, ".")
	}
	if words <= forwardedWordsMax {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed,
		"the keys in CC and BCC have %d words; in a transaction, and at a delayed or deduplicating exchange, "+
			"the limit is %d", words, forwardedWordsMax)
}

// Send collects p for the queues that Route has found, and delivers it to clients as a direct reply.
func (s *Sender) Send(p *Publishing) (routed bool) {
	if p.part.isTransactional() {
		s.sendTransactional(p)
		return true
	}
	m := p.Message
	if !s.vhost.Taps.IsEmpty() {
		s.vhost.offer(m, p.Queues)
	}
	if len(p.Queues) > 1 {
		if shared := m.Share(len(p.Queues)); shared != nil {
			m = shared
			s.made = append(s.made, m)
		}
	}
	ev := queue.Publish(m, p.From, p.Number)
	if p.needed {
		ev = queue.PublishNeeded(m, p.From, p.Number)
	}
	if p.MayWait {
		ev.MayWait()
	}
	for _, q := range p.Queues {
		s.add(QueueOf(q).nextHop(&ev, m, s.number), &ev)
	}
	if p.part == scheduled { // a direct reply waits too
		return true
	}
	x, key := amqp.SplitAddress(m.Address)
	routed = len(x) == 0 && s.vhost.broker.Replies.SendToAll(m, amqp.StringView(key), p.keys) || len(p.Queues) > 0
	if !routed && !p.Mandatory && !s.Broadcasts {
		s.counts.CountDropped(p.counts, key, s.tapped)
	}
	return routed
}

// ErrQueueFull means that a queue is full and has refused the message. Other queues may have accepted it.
var ErrQueueFull = errors.New("a queue is full and refused the message")

// Publish publishes a message and waits for its confirm. routed reports whether it has a destination; the error is
// ErrQueueFull if a queue has refused it. name is the client's name in the firehose. Publish waits for a quota until
// ctx ends, but not for an alarm: the error is then an *admission.Wait.
//
// Publish is for occasional messages over HTTP; connections have a Sender.
func (a Access) Publish(
	ctx context.Context, x, key string, p *amqp.Properties, body []byte, name string,
) (routed bool, err error) {
	m := amqp.Compose(x, key, p, body)
	defer m.Release(1)
	return a.PublishMessage(ctx, m, name)
}

// PublishMessage is Publish for a borrowed message.
func (a Access) PublishMessage(ctx context.Context, m *amqp.Message, name string) (routed bool, err error) {
	if err := a.VHost.broker.AwaitRoutes(); err != nil {
		return false, err
	}
	w := confirmWaiter{done: make(chan struct{})}
	s := NewSender(a, connection.Tap{Connection: name, User: a.User.UserName})
	defer s.Close()
	var out Publishing
	for {
		out = Publishing{Message: m, Mandatory: true, From: &w, Back: &w}
		routed, err = s.Publish(&out)
		if wait, ok := err.(*admission.Wait); !ok || wait.Alarm != "" || !pulse.Sleep(ctx.Done(), wait.Pause) {
			break
		}
		s.Flush()
	}
	w.left = len(out.Queues)
	if s.Unbounded(&out) {
		ctx, stop := a.VHost.broker.StreamContext()
		defer stop()
		s.Stop = ctx.Done()
	}
	s.Flush()
	if len(out.Queues) > 0 {
		select {
		case <-w.done:
		case <-s.Stop:
			return false, amqp.Errorf(amqp.ResourceError, "not confirmed by a stream in time; it may still be stored")
		}
	}
	if w.why != nil {
		return false, w.why
	}
	if w.refused {
		return false, ErrQueueFull
	}
	return routed, err
}

// confirmWaiter waits for a number of confirms.
type confirmWaiter struct {
	mu      sync.Mutex // guards the fields below
	left    int
	refused bool        // by a queue
	why     *amqp.Error // nil unless a transaction has refused it
	done    chan struct{}
}

// Return implements Returner.
func (w *confirmWaiter) Return(_ *amqp.Message, why *amqp.Error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.why = why
}

// Confirmed implements queue.Publisher.
func (w *confirmWaiter) Confirmed(numbers []uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refused = w.refused || !ok
	w.left -= len(numbers)
	if w.left == 0 {
		close(w.done)
	}
}

// resolveReply gives the message of p, which goes to the default exchange, the address that its routing key stands for
// if that key is the path of a reply address. So a client of AMQP 0-9-1 answers any requester in its usual way. The
// path comes before a queue of that name, or a user could take the replies for a topic by declaring such a queue.
func (s *Sender) resolveReply(p *Publishing, key []byte) error {
	address, t := amqp.ResolveReply(key), s.vhost.Table()
	name, to := amqp.SplitAddress(address)
	_, exists := t.Exchange(amqp.StringView(name))
	if len(name) == 0 {
		_, exists = t.Queue(amqp.StringView(to))
	}
	if address == nil || !exists {
		return nil
	}
	if err := s.access.MayWrite(auth.Exchange, ""); err != nil {
		return err
	}
	return s.replace(p, address, p.Message.Header)
}
