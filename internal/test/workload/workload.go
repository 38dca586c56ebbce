// Package workload keeps a broker busy with persistent messages, and checks afterwards that none is lost or misrouted.
// The messages take all routes on which the broker passes them from one queue to another: dead letters, delays and
// transactions. The clients move to another node after any failure. Duplicates are allowed.
//
// A test imports Definitions, calls Start, and does to the nodes what it wants to prove harmless. Then it calls Finish
// or Stop, and passes the confirmed messages that no consumer has received to Expect.
package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// Definitions are the exchanges and queues of the workload, for an import. Each queue is replicated in a cluster.
const Definitions = `{
"policies": [{"vhost": "/", "name": "workload", "pattern": "^load\\.", "apply-to": "classic_queues",
  "definition": {"ha-mode": "all", "ha-sync-mode": "automatic"}}],
"exchanges": [
  {"vhost": "/", "name": "load", "type": "direct", "durable": true},
  {"vhost": "/", "name": "load.later", "type": "x-delayed-message", "durable": true,
    "arguments": {"x-delayed-type": "direct"}}],
"queues": [
  {"vhost": "/", "name": "load.quorum", "durable": true, "arguments": {"x-queue-type": "quorum"}},
  {"vhost": "/", "name": "load.backlog", "durable": true},
  {"vhost": "/", "name": "load.stream", "durable": true, "arguments": {"x-queue-type": "stream"}},
  {"vhost": "/", "name": "load.expiring", "durable": true, "arguments": {"x-queue-type": "quorum",
    "x-message-ttl": 500, "x-dead-letter-exchange": "load", "x-dead-letter-routing-key": "dead",
    "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}},
  {"vhost": "/", "name": "load.dead", "durable": true},
  {"vhost": "/", "name": "load.delayed", "durable": true, "arguments": {"x-queue-type": "quorum"}},
  {"vhost": "/", "name": "load.committed", "durable": true, "arguments": {"x-queue-type": "quorum"}}],
"bindings": [
  {"vhost": "/", "source": "load", "routing_key": "quorum", "destination": "load.quorum", "destination_type": "queue"},
  {"vhost": "/", "source": "load", "routing_key": "dead", "destination": "load.dead", "destination_type": "queue"},
  {"vhost": "/", "source": "load.later", "routing_key": "delayed", "destination": "load.delayed",
    "destination_type": "queue"}]
}`

// A route is the way of messages from a publisher to the queue in which they must arrive.
type route struct {
	exchange, key string
	queue         string
	headers       amqp.Table
	transactional bool       // each message is a transaction
	waits         bool       // only Expect consumes the queue
	consume       amqp.Table // the consumer's arguments
}

var routes = []route{
	{exchange: "load", key: "quorum", queue: "load.quorum"},
	{key: "load.backlog", queue: "load.backlog", waits: true},
	{key: "load.stream", queue: "load.stream", waits: true, consume: amqp.Table{"x-stream-offset": "first"}},
	{key: "load.expiring", queue: "load.dead"},
	{exchange: "load.later", key: "delayed", queue: "load.delayed", headers: amqp.Table{"x-delay": 1000}},
	{key: "load.committed", queue: "load.committed", transactional: true},
}

// An ID identifies a message: the queue in which it must arrive, and its number there.
type ID struct {
	Queue  string
	Number int
}

// rolledBack reports whether the message must never arrive.
func (r *route) rolledBack(id ID) bool { return r.transactional && id.Number%10 == 0 }

var padding = strings.Repeat("x", 200)

func (id ID) body() []byte { return fmt.Appendf(nil, "%s %d %s", id.Queue, id.Number, padding) }

// identify returns the ID of a message from r's queue, or an error if the message must not be there.
func (r *route) identify(body []byte) (id ID, err error) {
	fmt.Sscan(string(body), &id.Queue, &id.Number) // after an error the body differs from id.body
	switch {
	case string(body) != string(id.body()):
		return id, fmt.Errorf("%s has a damaged message: %.60q", r.queue, body)
	case id.Queue != r.queue:
		return id, fmt.Errorf("%s has the misrouted message %v", r.queue, id)
	case r.rolledBack(id):
		return id, fmt.Errorf("%s has the message %v, which was rolled back", r.queue, id)
	}
	return id, nil
}

// A Set is a set of messages.
type Set map[ID]bool

// Without returns the messages of s that other does not have.
func (s Set) Without(other Set) Set {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(id ID, _ bool) bool { return other[id] })
	return rest
}

// A Load is the running clients. Any goroutine may call its methods.
type Load struct {
	t          testing.TB // for its network
	urls       []string
	ctx        context.Context // ends with Stop
	stop       context.CancelFunc
	finishing  chan struct{} // closed by Finish
	publishers sync.WaitGroup
	consumers  sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	confirmed Set
	received  Set
	counts    map[string]int       // of confirmed, by queue
	last      map[string]time.Time // of the last confirm, by queue
	longest   time.Duration
	fault     error // the first
}

func newLoad(t testing.TB, urls []string) *Load {
	l := &Load{
		t: t, urls: urls, finishing: make(chan struct{}),
		confirmed: Set{}, received: Set{}, counts: map[string]int{}, last: map[string]time.Time{},
	}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

// Start starts clients on the nodes with the given AMQP URLs. They publish rate messages a second together, not
// counting the decisions of transactions. The caller must call Stop or Finish.
func Start(t testing.TB, urls []string, rate int) *Load {
	l := newLoad(t, urls)
	for i := range routes {
		r := &routes[i]
		p := &publisher{Load: l, route: r, began: time.Now(), rate: float64(rate) / float64(len(routes))}
		l.publishers.Go(func() { l.keepConnected(i, p.run) }) // ends with ctx, or after finishing
		if !r.waits {
			l.consume(i+1, r)
		}
	}
	return l
}

// pollEvery is the pace of the publishers, and the pause before a client connects again.
const pollEvery = 10 * time.Millisecond

// keepConnected calls work with a channel on one node after the other, until work returns nil or the Load stops.
func (l *Load) keepConnected(node int, work func(*amqp.Channel) error) {
	for ; l.ctx.Err() == nil; node++ {
		if l.connect(l.urls[node%len(l.urls)], work) == nil {
			return
		}
		time.Sleep(pollEvery)
	}
}

// connectTimeout is short, because a starting node opens its port before it answers.
const connectTimeout = time.Second

func (l *Load) connect(url string, work func(*amqp.Channel) error) error {
	conn, err := bubble.DialAMQPWithin(l.t, url, connectTimeout)
	if err != nil {
		return err
	}
	hangUp := func() { conn.CloseDeadline(time.Now().Add(connectTimeout)) }
	defer hangUp()
	defer context.AfterFunc(l.ctx, hangUp)()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return work(ch)
}

// consume starts a consumer of r's queue, at first on the given node.
func (l *Load) consume(node int, r *route) {
	work := func(ch *amqp.Channel) error {
		if err := ch.Qos(200, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(r.queue, "", false, false, false, false, r.consume)
		if err != nil {
			return err
		}
		for d := range deliveries {
			id, err := r.identify(d.Body)
			l.mu.Lock()
			if err == nil {
				l.received[id] = true
			} else if l.fault == nil {
				l.fault = err
			}
			l.mu.Unlock()
			d.Ack(false) // a failure closes deliveries
		}
		return amqp.ErrClosed
	}
	l.consumers.Go(func() { l.keepConnected(node, work) }) // ends with ctx
}

// Confirmed returns the messages that must arrive: those that the broker has confirmed so far. The message of a
// transaction counts when its commit is confirmed.
func (l *Load) Confirmed() Set {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.confirmed)
}

// Received returns the messages that consumers have got so far. No other message was acknowledged.
func (l *Load) Received() Set {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.received)
}

// Progress returns a function that reports whether each route has had its share of n further confirms.
func (l *Load) Progress(n int) (done func() bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := maps.Clone(l.counts)
	return func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, r := range routes {
			if l.counts[r.queue]-before[r.queue] < n/len(routes) {
				return false
			}
		}
		return true
	}
}

// LongestGap returns the longest time between two confirms of any one route, since the previous call.
func (l *Load) LongestGap() (gap time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	gap, l.longest = l.longest, 0
	return gap
}

// Stop ends all clients at once; the nodes may be gone. It returns the first message that must not have arrived.
func (l *Load) Stop() error {
	l.stop()
	l.publishers.Wait()
	l.consumers.Wait()
	return l.fault
}

// Finish is Stop after all transactions with a confirmed message are decided. The broker refuses the decision about a
// transaction that it has lost, so Finish fails when ctx ends.
func (l *Load) Finish(ctx context.Context) error {
	close(l.finishing)
	inTime := context.AfterFunc(ctx, l.stop)
	l.publishers.Wait()
	if !inTime() {
		return errors.Join(errors.New("some publishes or decisions are never confirmed"), l.Stop())
	}
	return l.Stop()
}

// Expect consumes from all queues until it has received the messages in want. It fails if a message must not be where
// it is, and when ctx ends.
func Expect(ctx context.Context, t testing.TB, urls []string, want Set) error {
	l := newLoad(t, urls)
	for i := range routes {
		l.consume(i, &routes[i])
	}
	for {
		want = want.Without(l.Received())
		if len(want) == 0 {
			return l.Stop()
		}
		select {
		case <-time.After(10 * pollEvery):
		case <-ctx.Done():
			missing := map[string]int{}
			for id := range want {
				missing[id.Queue]++
			}
			return errors.Join(fmt.Errorf("confirmed messages are missing: %v", missing), l.Stop())
		}
	}
}
