package broker

import (
	"bytes"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// A Sender publishes for a user and submits events to queues, for one goroutine: a connection's reader. Events are
// collected by queue and go out with Flush, in the order in which they were added.
type Sender struct {
	// Stop, if it is not nil, keeps Flush from waiting once it is closed. The caller must then stop publishing.
	Stop <-chan struct{}
	// Forwards is true if the client is a link, which publishes the messages of other users.
	Forwards bool
	// Sections is true if the protocol itself makes the content headers. Only then may they have amqp.FlagSections. A
	// client that wrote its own sections could show readers of AMQP 1.0 a user-id that nobody has checked.
	Sections bool
	// Broadcasts is true if a message without a subscriber is normal in the protocol, so that no exchange reports it.
	Broadcasts bool
	Observer   SenderObserver // may be nil
	Pacer      *fair.Pacer    // may be replaced by the one that follows the goroutine's other work

	number  uint32 // for Queue.PartitionFor
	access  Access
	vhost   *VHost // access.VHost
	tapped  connection.Tapped
	gate    admission.Gate
	current bool // see checkRoutes
	router  exchange.Router
	found   []*exchange.Queue
	msg     exchange.Msg    // scratch, for the current message
	made    []*amqp.Message // made since the last Flush, which releases them
	arena   amqp.Arena      // memory of Build; empty after a Flush
	userID  amqp.UserID     // zero until the first message with a sequence number

	routes  []route         // by hash of the address; nil until the first publish
	table   *exchange.Table // the table that the last publish used
	version uint64          // incremented for each new table

	counts totals.Publisher
	sizes  stats.Batch
	room   map[*Queue]share // see TakeRoom; nil after a Flush

	slots   []slot
	used    int                  // slots with events
	last    int                  // the slot used last
	byName  map[*queue.Queue]int // only while there are many slots
	waiting int                  // events in all slots
}

// A SenderObserver follows a Sender that also writes its publishes to a system queue. The Sender's goroutine calls it.
type SenderObserver interface {
	// TableChanged is called before a message is routed by another table than the message before it.
	TableChanged()
	// First returns the queue whose events Flush submits before all others.
	First() *queue.Queue
	// Submitted is called when Flush has submitted events.
	Submitted()
}

type slot struct {
	queue  *queue.Queue
	events *[]queue.Event // from eventLists; nil while the slot is unused
}

// eventLists has the lists of unused slots. If the slots kept them, an idle connection could have megabytes.
var eventLists = sync.Pool{New: func() any { return new([]queue.Event) }}

// A route caches the destinations of an address, which is an exchange and a routing key. A route is valid as long as
// the vhost's table is the same. A route has a version instead of a pointer to that table. Otherwise a connection could
// retain one old table for each route, with all queues of these tables.
type route struct {
	exchange *exchange.Exchange
	version  uint64 // of Sender.table
	traffic  *totals.Exchange
	address  []byte
	toTopic  bool   // the exchange is a topic of Kafka's kind, whose messages are records
	keyOnly  bool   // targets is valid for every message with this address and this session key
	session  string // see amqp.Message.SessionKey
	targets  []*exchange.Queue
	traces   []*trace.Trace // that may select the message
}

const (
	routesKept  = 64 // a power of two
	targetsKept = 64 // queues in a cached route. With more, idle publishers would have memory for each queue
	slotsKept   = 64
	slotsScan   = 8       // with more slots, a map is used to find them
	manyEvents  = 1024    // collecting and submitting more may take milliseconds
	fullEvents  = 1 << 16 // see Full
)

var seed = maphash.MakeSeed()

// NewSender returns a Sender for a user in a vhost, which the caller must Close. t names the client in traces, and may
// be nil if the vhost is never traced.
func NewSender(a Access, t connection.Tapped) *Sender {
	s := &Sender{number: rand.Uint32(), access: a, vhost: a.VHost, tapped: t, Pacer: new(a.Pacer())}
	a.VHost.openGate(&s.gate, a.User.UserName)
	return s
}

// Close returns what s has taken of its quotas. It follows the last Flush.
func (s *Sender) Close() { s.gate.Close() }

// Access returns the access with which s publishes.
func (s *Sender) Access() Access { return s.access }

// Table returns the table that has routed the last publish.
func (s *Sender) Table() *exchange.Table { return s.table }

// route returns the route of an address, which consists of the exchange x and a key. The route is valid until the next
// call. The error is for the client.
func (s *Sender) route(address, x []byte) (*route, error) {
	if s.routes == nil {
		s.routes = make([]route, routesKept)
	}
	r := &s.routes[maphash.Bytes(seed, address)&(routesKept-1)]
	t := s.vhost.Table()
	if s.table != t {
		s.table = t
		s.version++
		if s.Observer != nil {
			s.Observer.TableChanged()
		}
	}
	if r.version == s.version && bytes.Equal(r.address, address) {
		return r, nil
	}
	to, ok := t.Exchange(amqp.StringView(x))
	if !ok {
		return nil, s.vhost.errNoExchange(string(x))
	}
	r.address = append(r.address[:0], address...)
	r.version, r.exchange, r.keyOnly = s.version, to, false
	r.toTopic = to.SuperRouting() == exchange.RoutingKafka
	r.traffic = s.vhost.Totals.Exchange(to.Name)
	traces, _ := t.Value().(*trace.Set)
	r.traces = traces.At(to.Name)
	return r, nil
}

// counted counts a message that goes to the given queues, and offers it to the traces.
func (s *Sender) counted(r *route, m *amqp.Message, to []*exchange.Queue) {
	s.counts.Count(r.traffic, len(to))
	s.sizes.Add(s.vhost.broker.Totals.MessageSizes, int64(m.Size))
	if r.traces != nil {
		s.vhost.sample(r.traces, s.tapped, m, to)
	}
	if s.vhost.broker.opt.Spans != nil {
		trace.Stamp(m)
	}
}

// find returns the queues that m goes to, valid until the next call. s.msg has the parts of m that routing needs. If
// watched is true, the caller must call record once m is admitted.
func (s *Sender) find(r *route, m *amqp.Message) (found []*exchange.Queue, watched bool) {
	msg := &s.msg
	if r.keyOnly && msg.ExtraKeys == nil && r.session == m.SessionKey() {
		return r.targets, false
	}
	s.Pacer.Step() // the bindings may have selectors, or thousands of queues
	msg.Message, msg.Unrepeated = m, m.Features == 0
	s.found = s.router.Route(s.table, r.exchange, msg, s.found[:0])
	s.vhost.warnOfRoute(&s.router)
	watched = s.table.Traced() || len(s.router.History) > 0
	if !watched && s.router.KeyOnly && msg.ExtraKeys == nil && len(s.found) <= targetsKept {
		r.targets = append(r.targets[:0], s.found...)
		r.keyOnly, r.session = true, strings.Clone(m.SessionKey())
		return r.targets, false
	}
	return s.found, watched
}

// record shows m, for which find has just been called, to the firehose and to recent-history exchanges.
func (s *Sender) record(m *amqp.Message) {
	if s.table.Traced() {
		s.vhost.TraceIn(s.tapped.Tap(), m, &s.msg, s.found)
	}
	if len(s.router.History) > 0 {
		s.vhost.history.Store(s.router.History, m)
	}
}

// Add adds an event that stores nothing, such as a settlement, for q. Any other event needs an Admission.
func (s *Sender) Add(q *queue.Queue, ev queue.Event) {
	if ev.Stores() {
		panic("an event that stores has no admission")
	}
	s.add(q, &ev)
}

// add is Add with one copy of the event less, which counts in a fanout.
func (s *Sender) add(q *queue.Queue, ev *queue.Event) {
	if s.last >= s.used || s.slots[s.last].queue != q {
		s.last = s.slot(q)
	}
	events := s.slots[s.last].events
	if n := len(*events); n > 0 && (*events)[n-1].Absorb(ev) {
		return
	}
	*events = append(*events, *ev)
	s.waiting++
	if s.waiting == manyEvents {
		socket.WakeMonitor() // a few bytes of input can cause many more: a wide fanout, a nack of many deliveries
	}
}

func (s *Sender) slot(q *queue.Queue) int {
	if s.used <= slotsScan {
		for i := range s.used {
			if s.slots[i].queue == q {
				return i
			}
		}
	} else if next := s.last + 1; next < s.used && s.slots[next].queue == q { // a fanout repeats its order
		return next
	} else if i, ok := s.byName[q]; ok {
		return i
	}
	if s.used == len(s.slots) {
		s.slots = append(s.slots, slot{})
	}
	i := s.used
	s.slots[i] = slot{q, eventLists.Get().(*[]queue.Event)}
	s.used++
	if s.used > slotsScan {
		if s.byName == nil {
			s.byName = make(map[*queue.Queue]int)
		}
		if s.used == slotsScan+1 {
			for k := range s.used {
				s.byName[s.slots[k].queue] = k
			}
		}
		s.byName[q] = i
	}
	return i
}

// Compose is amqp.Compose for a message that s is to publish. The next Flush releases the message.
func (s *Sender) Compose(exchange, key string, p *amqp.Properties, body []byte) *amqp.Message {
	m := amqp.Compose(exchange, key, p, body)
	s.made = append(s.made, m)
	return m
}

// Adopt takes over a reference to m, which the next Flush releases.
func (s *Sender) Adopt(m *amqp.Message) { s.made = append(s.made, m) }

// Build is like Compose for encoded parts, and allocates nothing. fill must append exactly size bytes, the body. The
// properties of the result are not cached until Route.
func (s *Sender) Build(address, header []byte, size int, fill func([]byte) []byte) *amqp.Message {
	buf, room := s.arena.Take(len(address)+len(header)+size, nil)
	room = fill(append(append(room[:0], address...), header...))
	m, body := amqp.NewMessage(buf), len(address)+len(header)
	m.Address, m.Header = room[:len(address):len(address)], room[len(address):body:body]
	m.Body, m.Size = room[body:], size
	s.made = append(s.made, m)
	return m
}

// Collected returns the number of events for the next Flush.
func (s *Sender) Collected() int { return s.waiting }

// Full reports whether the Sender has megabytes of events, and the caller should Flush before the next publish. With a
// wide fanout, the publishes of a single read can make millions of events.
func (s *Sender) Full() bool { return s.waiting >= fullEvents }

// Flush submits all events. Flush may run the queues, and waits if a queue's inbox is full. Flush must be called before
// further publishes are read from the client.
func (s *Sender) Flush() {
	s.submit()
	s.gate.Flush()
	s.current, s.room = false, nil
	for i, m := range s.made {
		m.Release(1)
		s.made[i] = nil
	}
	s.made = s.made[:0]
	s.arena.Shrink()
	s.msg = exchange.Msg{}
	if cap(s.found) > 2*targetsKept {
		s.found = nil
	}
}

func (s *Sender) submit() {
	s.Pacer.Rest()
	s.counts.Flush()
	s.sizes.Flush(s.vhost.broker.Totals.MessageSizes)
	if s.waiting == 0 {
		return
	}
	f := queue.NewFlusher()
	defer f.Close()
	f.Stop, f.Pacer = s.Stop, s.access.Pacer()
	if s.Observer != nil {
		s.submitFirst(s.Observer.First())
		defer s.Observer.Submitted()
	}
	for i := range s.used {
		sl := s.slots[i]
		f.Submit(sl.queue, *sl.events)
		s.slots[i] = slot{}
		if cap(*sl.events) <= 1<<13 {
			clear(*sl.events)
			*sl.events = (*sl.events)[:0]
			eventLists.Put(sl.events)
		}
	}
	if s.used > slotsScan {
		clear(s.byName)
	}
	if len(s.slots) > slotsKept {
		s.slots = slices.Clone(s.slots[:slotsKept])
		s.byName = nil
	}
	s.used, s.waiting, s.last = 0, 0, 0
}

// submitFirst moves the events for q to the front.
func (s *Sender) submitFirst(q *queue.Queue) {
	if i := slices.IndexFunc(s.slots[:s.used], func(sl slot) bool { return sl.queue == q }); i > 0 {
		first := s.slots[i]
		copy(s.slots[1:], s.slots[:i])
		s.slots[0] = first
	}
}
