package broker

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue"
)

// A Transfer defines which messages of a queue to move or copy, and where to.
type Transfer struct {
	IDs    []ID // the messages; nil: those that match Filter
	Filter Filter
	To     Destination
	Copy   bool   // copy instead of moving
	Fresh  bool   // remove x-death, so that they count as new
	Edit   *Edit  // new contents for the only message in IDs; nil: unchanged
	Dry    bool   // only determine the result
	Name   string // client's name in the firehose
}

// An Edit contains the new properties and body of a message.
type Edit struct {
	Properties *amqp.Properties
	Body       []byte
}

// A Destination defines where messages go. One of Queue, Exchange and Back is set.
type Destination struct {
	Queue    string  // publish directly to this queue
	Exchange *string // publish to this exchange
	Back     Back    // return dead letters to their origin
	Key      *string // replaces the routing keys
}

// Back determines how dead letters are returned.
type Back uint8

const (
	ToQueue    Back = iota + 1 // directly to the queue where they were last dead-lettered
	ToExchange                 // to the exchange to which they were published, with the same routing keys
)

// An Outcome is the result of a Transfer, or of a part of it.
type Outcome struct {
	Found   int            // selected messages
	Moved   int            // messages that reached their destinations; in a dry run, that would reach them
	Nowhere int            // messages without a destination, which were not moved
	Gone    int            // selected messages that no longer existed
	Queues  map[string]int // number of messages by destination
	Why     string         // reason for an early end; messages not counted in Moved are unchanged
}

const (
	shipCount = 1000 // messages per batch
	shipBytes = 8 << 20
)

// Transfer moves or copies messages of q, beginning at c, in batches. It advances c. It returns when all is done, when
// a time limit has passed, or when ctx ends; end reports that nothing is left to do.
//
// A message leaves q when all of its destinations have stored it, as safely as they store any message. Until then no
// consumer gets it. If a destination refuses it, it returns to its place. If the node crashes in between, the message
// is in exactly one of the two queues if both are on this node only. Otherwise it may be in both.
func (a Access) Transfer(ctx context.Context, q *Queue, t *Transfer, c *Cursor) (o Outcome, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return o, false, err
	}
	if err := a.mayTransfer(t); err != nil {
		return o, false, err
	}
	o.Queues = map[string]int{}
	late := time.Now().Add(searchTime)
	for !end && o.Why == "" && ctx.Err() == nil && time.Now().Before(late) {
		s := shipment{Access: a, t: t, q: q, o: &o}
		if end, err = s.load(ctx, c, late); err == nil {
			err = s.ship(c)
		}
		s.release()
		if err != nil {
			if o.Found == 0 {
				return o, false, err
			}
			o.Why = err.Error()
		}
	}
	return o, end && o.Why == "", nil
}

// mayTransfer returns an error that would affect all messages, before any is moved.
func (a Access) mayTransfer(t *Transfer) error {
	x := ""
	switch {
	case t.To.Queue != "":
		if _, err := a.VHost.Queue(t.To.Queue, a.Owner); err != nil {
			return err
		}
	case t.To.Exchange != nil:
		x = *t.To.Exchange
	case t.To.Back == ToExchange:
		return nil // depends on the message
	}
	to, ok := a.VHost.Table().Exchange(x)
	if !ok {
		return a.VHost.errNoExchange(x)
	}
	return a.MayPublish(to, []byte(t.To.Queue))
}

// A shipment is a batch of messages on the way to their destinations.
type shipment struct {
	Access
	t     *Transfer
	q     *Queue
	o     *Outcome
	items []parcel
	bytes int

	mu   sync.Mutex // guards the fields below
	left int        // number of missing confirms
	lost []bool     // by index of the item: a queue could not store it
	done chan struct{}
}

type parcel struct {
	found queue.Found // retained
	m     *amqp.Message
	to    []*exchange.Queue
	loan  queue.Loan
}

func (s *shipment) release() {
	for _, p := range s.items {
		p.found.Message.Release(1)
		if p.m != nil {
			p.m.Release(1)
		}
	}
}

func (s *shipment) add(f *queue.Found) (room bool) {
	f.Message.Retain(1)
	s.items = append(s.items, parcel{found: *f})
	s.bytes += f.Message.Footprint()
	return len(s.items) < shipCount && s.bytes < shipBytes
}

// load selects the next batch of messages. end reports that there are no more.
func (s *shipment) load(ctx context.Context, c *Cursor, late time.Time) (end bool, err error) {
	if s.t.IDs == nil {
		end, err = c.search(ctx, s.q, searchCount, late, func(f *queue.Found) bool {
			if !s.t.Filter.picks(f.Message) {
				return true
			}
			c.Left--
			return s.add(f) && c.Left > 0
		})
		return end || c.Left == 0, err
	}
	for room := true; room && len(s.t.IDs) > 0; {
		id := s.t.IDs[0]
		s.t.IDs = s.t.IDs[1:]
		if id.Place.Compare(c.At) < 0 {
			continue // already processed
		}
		c.At = id.Place.Next()
		list, err := s.q.Browse(id.Place, id.Place.Seq, 1, 1)
		if err != nil {
			return false, err
		}
		if len(list) == 1 && idOf(&list[0]) == id {
			room = s.add(&list[0])
		} else {
			s.o.Gone++
		}
		queue.Forget(list)
	}
	return len(s.t.IDs) == 0, nil
}

// ship moves a batch. If some messages are refused, it sets c back to the first of them.
func (s *shipment) ship(c *Cursor) error {
	if len(s.items) == 0 {
		return nil
	}
	if err := s.prepare(); err != nil {
		c.At = s.items[0].found.Place
		c.Left += len(s.items)
		return err
	}
	s.o.Found += len(s.items)
	if !s.t.Dry {
		s.send()
		return s.settle(c)
	}
	for i := range s.items {
		s.arrived(&s.items[i])
	}
	return nil
}

// prepare determines the destinations of all messages, and lends the messages from the queue. After an error the queue
// is unchanged.
func (s *shipment) prepare() error {
	for i := range s.items {
		if err := s.address(&s.items[i]); err != nil {
			return err
		}
	}
	if s.t.Dry {
		return nil
	}
	if reason, _ := s.VHost.broker.Alarms.Reason(); reason != "" {
		return amqp.Errorf(amqp.InternalError, "publishers are blocked: the broker is %s", reason)
	}
	return s.lend()
}

// arrived counts a message that has reached its destinations, or in a dry run would reach them.
func (s *shipment) arrived(p *parcel) {
	if len(p.to) == 0 {
		s.o.Nowhere++
		return
	}
	s.o.Moved++
	for _, to := range p.to {
		name := to.Name
		if to.Value.(*Queue).held != nil {
			name = "(delayed)"
		}
		s.o.Queues[name]++
	}
}

// lend takes the messages that have destinations out of the queue, unless they are copied.
func (s *shipment) lend() error {
	if s.t.Copy {
		return nil
	}
	var found []queue.Found
	for i := range s.items {
		if p := &s.items[i]; len(p.to) > 0 {
			found = append(found, p.found)
		}
	}
	loans, err := s.q.Lend(found)
	for i := range s.items {
		if p := &s.items[i]; err == nil && len(p.to) > 0 {
			p.loan, loans = loans[0], loans[1:]
		}
	}
	return err
}

// send publishes the messages and waits until all queues have confirmed them.
func (s *shipment) send() {
	s.lost, s.done = make([]bool, len(s.items)), make(chan struct{})
	byQueue := map[*queue.Queue]int{}
	var events [][]queue.Event
	var queues []*queue.Queue
	s.left = 1
	for i := range s.items {
		p := &s.items[i]
		if s.missing(p) {
			continue // it has been consumed meanwhile
		}
		s.tell(p, trace.Moved)
		for _, to := range p.to {
			q := to.Value.(*Queue).Queue
			at, ok := byQueue[q]
			if !ok {
				at = len(queues)
				byQueue[q] = at
				queues, events = append(queues, q), append(events, nil)
			}
			events[at] = append(events[at], queue.PublishMoved(p.m, s, uint64(i)))
			s.left++
		}
	}
	for i, q := range queues {
		q.Submit(events[i])
	}
	s.Confirmed(nil, true)
	<-s.done
}

// tell records an event in the source queue if the message is traced.
func (s *shipment) tell(p *parcel, what trace.What) {
	if id := p.found.Message.Trace(); id != "" && !s.t.Copy && len(p.to) > 0 {
		s.VHost.record(id, p.found.Message, trace.Step{What: what, Queue: s.q.Config().Name})
	}
}

// missing reports whether a message could not be lent, because it was consumed before.
func (s *shipment) missing(p *parcel) bool {
	return !s.t.Copy && len(p.to) > 0 && p.loan.Handle == (queue.Handle{})
}

// Confirmed implements queue.Publisher. send calls it without numbers after submitting all messages.
func (s *shipment) Confirmed(seqs []uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range seqs {
		s.lost[i] = s.lost[i] || !ok
	}
	if s.left -= max(1, len(seqs)); s.left == 0 {
		close(s.done)
	}
}

// OriginOf implements queue.Carrier.
func (s *shipment) OriginOf(i uint64) *store.Origin {
	if p := &s.items[i]; len(p.to) == 1 {
		return p.loan.Origin
	}
	return nil // with several queues, the original must stay until all of them have a copy
}

// settle deletes the messages that were moved from their queue, and returns the others to their places.
func (s *shipment) settle(c *Cursor) error {
	var events []queue.Event
	refused := 0
	for i := range s.items {
		p := &s.items[i]
		switch {
		case s.missing(p):
			s.o.Found--
			s.o.Gone++
		case s.lost[i]:
			if refused == 0 {
				c.At = p.found.Place
			}
			refused++
			c.Left++
			s.tell(p, trace.Requeued)
			events = append(events, queue.Kept(p.loan.Handle))
		default:
			s.arrived(p)
			events = append(events, queue.Moved(p.loan.Handle)) // has no effect for messages that were not lent
		}
	}
	if !s.t.Copy {
		s.q.Submit(events)
	}
	if refused > 0 {
		return fmt.Errorf("%d messages refused by their destination: a queue is full, or cannot store messages now",
			refused)
	}
	return nil
}

// A label is the address of a message that is moved.
type label struct {
	queue    string // the only destination; "": the exchange routes the message
	exchange string
	key      string
	hidden   []string // see amqp.Message.Hide
}

// label returns the new address of m, and brings the CC header in props, its properties, into line with it. ok is false
// if m is to go back but is no dead letter.
func (d *Destination) label(m *amqp.Message, props *amqp.Properties) (l label, ok bool) {
	l = label{queue: d.Queue, exchange: string(m.Exchange()), key: string(m.RoutingKey()), hidden: m.HiddenKeys()}
	if d.Back != 0 {
		death, ok := queue.LastDeath(props.Headers)
		if !ok {
			return l, false
		}
		l.exchange, l.key = death.Exchange, death.Keys[0]
		if _, has := props.Headers.Lookup("CC"); !has && len(death.Keys) > 1 {
			props.Headers = props.Headers.With("CC", queue.KeyArray(death.Keys[1:]))
		}
		if d.Back == ToQueue {
			l.queue = death.Queue
		}
	} else if d.Exchange != nil {
		l.exchange = *d.Exchange
	}
	if d.Key != nil {
		l.key, l.hidden, props.Headers = *d.Key, nil, props.Headers.Without("CC")
	}
	return l, true
}

// address determines the destinations of a message, and creates the message to publish.
func (s *shipment) address(p *parcel) error {
	t, old := s.t, p.found.Message
	if t.To.Queue != "" && t.To.Key == nil && !t.Fresh && t.Edit == nil { // the message stays as it is
		old.Retain(1)
		p.m, p.to = old, s.straight(t.To.Queue)
		return nil
	}
	props, err := amqp.ParseProperties(old.Header)
	if err != nil {
		return err
	}
	l, ok := t.To.label(old, &props)
	if !ok {
		return nil
	}
	var msg *exchange.Msg
	if t.Edit != nil {
		p.m, msg, err = s.rewrite(l.exchange, l.key)
	} else {
		p.m, msg, err = s.relabel(old, &props, l)
	}
	if err == nil {
		err = checkHeader(p.m)
	}
	if err != nil {
		return err
	}
	p.m.SetTrace(old.Trace())
	if l.queue != "" {
		p.to = s.straight(l.queue)
		return nil
	}
	return s.route(p, l.exchange, l.key, msg)
}

// straight returns the queue called name as the only destination; none if it does not exist, or is exclusive to another
// connection.
func (s *shipment) straight(name string) []*exchange.Queue {
	q, err := s.VHost.Queue(name, s.Owner)
	if err != nil {
		return nil
	}
	return []*exchange.Queue{&q.target}
}

// relabel creates a message with the body of old, and with a new address and properties.
func (s *shipment) relabel(old *amqp.Message, props *amqp.Properties, l label) (*amqp.Message, *exchange.Msg, error) {
	if s.t.Fresh {
		props.Headers = queue.WithoutDeaths(props.Headers)
	}
	if len(props.Headers) == 0 {
		props.Flags &^= amqp.FlagHeaders
	}
	m, err := old.Derive(amqp.AppendAddress(nil, l.exchange, l.key), amqp.AppendHeader(nil, props, uint64(old.Size)))
	if err != nil {
		return nil, nil, err
	}
	m.Hide(l.hidden)
	f, err := amqp.ParseFacts(m.Header)
	return m, routing(f, l.key, append(queue.Keys(props.Headers, "CC"), l.hidden...)), err
}

// rewrite creates the message that replaces an edited one, as published by the user.
func (s *shipment) rewrite(x, key string) (*amqp.Message, *exchange.Msg, error) {
	props := *s.t.Edit.Properties
	if s.t.Fresh {
		props.Headers = queue.WithoutDeaths(props.Headers)
	}
	return s.compose(x, key, &props, s.t.Edit.Body)
}

// compose makes a message that the user may publish, with one reference, and what routing looks at in it.
func (a Access) compose(x, key string, p *amqp.Properties, body []byte) (*amqp.Message, *exchange.Msg, error) {
	given := amqp.Compose(x, key, p, body)
	defer given.Release(1)
	f, err := amqp.ParseFacts(given.Header)
	if err != nil {
		return nil, nil, err
	}
	msg := routing(f, key, nil)
	m, err := a.accept(given, &f, msg, "")
	if err != nil {
		return nil, nil, err
	}
	if m == given {
		m.Retain(1)
		return m, msg, nil
	}
	f, err = amqp.ParseFacts(m.Header) // msg has parts of the other one
	return m, routing(f, key, msg.ExtraKeys), err
}

// route determines the destinations of a message through exchange x.
func (s *shipment) route(p *parcel, x, key string, msg *exchange.Msg) error {
	t := s.VHost.Table()
	to, ok := t.Exchange(x)
	if !ok {
		return nil
	}
	if err := s.MayPublish(to, []byte(key)); err != nil {
		return err
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	p.to = r.Route(t, to, msg, nil)
	if s.t.Dry {
		return nil
	}
	if len(r.History) > 0 {
		s.VHost.history.store(r.History, p.m)
	}
	if t.Traced() {
		s.VHost.TraceIn(Tap{Connection: cmp.Or(s.t.Name, "HTTP"), User: s.User.UserName}, p.m, msg, p.to)
	}
	return nil
}
