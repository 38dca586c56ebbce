package exchange

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/selector"
)

// A Msg is the input for routing: the relevant parts of a message. The Router keeps no reference to a Msg after Route
// returns.
type Msg struct {
	Key       string
	ExtraKeys []string      // from the headers CC and BCC
	Headers   amqp.RawTable // nil if the message has none
	Message   *amqp.Message // for selectors and the session key; nil if only a key is known

	// Properties that x-consistent-hash can hash.
	CorrelationID string
	MessageID     string
	Timestamp     uint64 // seconds since the Unix epoch
	HasTimestamp  bool

	// Unrepeated is set for a publisher's message that has no id and is routed only now. A topic may then choose any
	// partition if the message has no key.
	Unrepeated bool
	// Deduplicate is set for a publisher's message that no x-message-deduplication exchange has checked yet. For other
	// messages, such as dead letters, such an exchange acts as a fanout.
	Deduplicate bool
}

// NewMsg returns the input for routing m, which has the properties f, by key and the keys in extra.
func NewMsg(m *amqp.Message, f amqp.RawProperties, key string, extra []string) *Msg {
	return &Msg{
		Key: key, ExtraKeys: extra, Headers: f.Headers, Message: m,
		CorrelationID: string(f.Correlation), MessageID: string(f.MessageID),
		Timestamp: f.Timestamp, HasTimestamp: f.Flags&amqp.FlagTimestamp != 0,
	}
}

// keys returns the number of routing keys of m. key returns the i-th; the first is the message's own.
func (m *Msg) keys() int { return 1 + len(m.ExtraKeys) }

func (m *Msg) key(i int) string {
	if i == 0 {
		return m.Key
	}
	return m.ExtraKeys[i-1]
}

// A Router routes messages for one goroutine. It holds only scratch memory, so it can serve any vhost and any version
// of a Table. Between two messages that memory does not depend on the size of the Table. The zero Router is ready for
// use.
type Router struct {
	// KeyOnly reports whether the result of the last Route depends only on the Table, the exchange and the routing
	// keys, including the session key. If so, the caller may reuse the result while the Table is current.
	KeyOnly bool
	// History lists the x-recent-history exchanges that have to store the message of the last Route: see
	// Exchange.HistoryLength. It is valid until the next Route.
	History []*Exchange
	// StepLimitAt is an exchange at which a selector has used up its steps in the last Route, and so has passed the
	// message untested; nil if there is none. The caller logs a warning.
	StepLimitAt *Exchange

	table   *Table
	message *amqp.Message // Msg.Message
	found   []*Queue      // the caller's list; the queues of this Route begin at first
	first   int
	work    []*Exchange // exchanges reached so far; the exchanges before visiting are done

	visiting    *Exchange // the exchange that is being matched
	sharedSteps int       // steps that selectors may still use, see sendSelected

	// The numbers of the queues in found and of the exchanges in work. A set is nil while its list is short enough to
	// be searched, and between two messages.
	queues, exchanges *idSet

	manyKeys bool                   // the message has ExtraKeys
	sent     map[*destinations]bool // results of sendOnce; nil until it needs them

	topic   topicScratch
	headers headerScratch
}

const (
	searchMax = 16  // length up to which Router.found and Router.work are searched linearly
	workKept  = 256 // capacity up to which Router.work is kept for the next message
)

// Route appends to dst the queues for a message published to x, each once, in no particular order. It follows bindings
// to other exchanges. If no binding of an exchange matches, Route continues with the alternate exchange. x must belong
// to t.
func (r *Router) Route(t *Table, x *Exchange, m *Msg, dst []*Queue) []*Queue {
	r.begin(t, m, dst)
	matchedSession := x.kind.patterns && m.Message != nil && r.matchSessionKey(x, m)
	r.addExchange(x)
	for i := 0; i < len(r.work); i++ {
		x := r.work[i]
		r.visiting = x
		if !x.kind.keyOnly {
			r.KeyOnly = false
		}
		if x.matcher.match(r, x, m) || i == 0 && matchedSession {
			continue
		}
		if alternate := x.Alternate(); alternate != "" {
			r.addExchangeNamed(alternate)
		}
	}
	dst = r.found
	r.end()
	return dst
}

// SessionQueuePrefix begins the names of the queues for which amqp.Message.SessionKey counts.
const SessionQueuePrefix = "mqtt-subscription-"

// SharePrefix follows SessionQueuePrefix in the name of a queue that several sessions share.
const SharePrefix = "$share/"

// Migrated is the exchange through which a migration publishes. Its messages have their original routing keys.
const Migrated = "migrated"

// matchSessionKey adds the queues that x has for the session key of m, and reports whether there are any. It is the
// first step of a Route.
func (r *Router) matchSessionKey(x *Exchange, m *Msg) bool {
	key, second := m.Key, m.Message.SessionKey()
	if second == "" || key == "" {
		return false
	}
	r.visiting = x
	for ; len(second) >= len(key); second = second[len(key):] {
		m.Key = second[:len(key)]
		x.matcher.match(r, x, m)
	}
	m.Key = key
	others := func(q *Queue) bool { return !strings.HasPrefix(q.Name, SessionQueuePrefix) }
	r.found = r.found[:r.first+len(slices.DeleteFunc(r.found[r.first:], others))]
	r.forgetReached() // the routing key may still lead to the other queues and to exchanges
	return len(r.found) > r.first
}

// begin prepares the Router for a message. The caller calls end when it has read the results.
func (r *Router) begin(t *Table, m *Msg, dst []*Queue) {
	r.KeyOnly = true
	r.History = r.History[:0]
	r.manyKeys = len(m.ExtraKeys) > 0
	r.StepLimitAt, r.sharedSteps = nil, selector.MaxSteps
	r.table, r.message, r.found, r.first = t, m.Message, dst, len(dst)
}

// end drops the references to the message and the Table, and the memory that grows with the Table.
func (r *Router) end() {
	r.table, r.message, r.found, r.visiting = nil, nil, nil, nil
	r.headers.reset()
	r.forgetReached()
}

// forgetReached forgets the exchanges and the sets that the message has reached.
func (r *Router) forgetReached() {
	r.sent = nil
	r.queues.release()
	r.exchanges.release()
	r.queues, r.exchanges = nil, nil
	clear(r.work)
	r.work = r.work[:0]
	if cap(r.work) > workKept {
		r.work = nil
	}
}

// addExchange adds x to the exchanges to visit, unless it has been reached before.
func (r *Router) addExchange(x *Exchange) {
	if r.exchanges != nil {
		if r.exchanges.add(x.id) {
			r.work = append(r.work, x)
		}
		return
	}
	if slices.Contains(r.work, x) {
		return
	}
	r.work = append(r.work, x)
	if len(r.work) > searchMax {
		r.exchanges = takeIDSet()
		for _, reached := range r.work {
			r.exchanges.add(reached.id)
		}
	}
}

func (r *Router) addExchangeNamed(exchange string) {
	if x, ok := r.table.Exchange(exchange); ok {
		r.addExchange(x)
	}
}

// addQueue adds q to the result, unless it is there already.
func (r *Router) addQueue(q *Queue) {
	if r.queues != nil {
		if r.queues.add(q.ID) {
			r.found = append(r.found, q)
		}
		return
	}
	if slices.Contains(r.found[r.first:], q) {
		return
	}
	r.found = append(r.found, q)
	if len(r.found)-r.first > searchMax {
		r.queues = takeIDSet()
		for _, found := range r.found[r.first:] {
			r.queues.add(found.ID)
		}
	}
}

// send adds one destination. sendAll adds a set of destinations, and reports whether the set had a destination for the
// message.
func (r *Router) send(d *destination) {
	if d.queue != nil {
		r.addQueue(d.queue)
	} else {
		r.addExchangeNamed(d.exchange)
	}
}

func (r *Router) sendAll(d *destinations) bool {
	for i := range d.few {
		r.send(&d.few[i])
	}
	if d.many.size > 0 {
		d.many.each(func(e destination) bool {
			r.send(&e)
			return true
		})
	}
	selected := d.selected != nil && r.sendSelected(d.selected)
	return selected || len(d.few) > 0 || d.many.size > 0
}

// sendOnce is sendAll for a set that several keys of the message may lead to. Otherwise the cost of a message would be
// the number of its keys times the number of bindings.
func (r *Router) sendOnce(d *destinations) bool {
	if !r.manyKeys || d.many.size == 0 && d.selected == nil {
		return r.sendAll(d)
	}
	matched, known := r.sent[d]
	if known {
		return matched
	}
	container.Put(&r.sent, d, r.sendAll(d))
	return r.sent[d]
}
