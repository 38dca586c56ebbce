package redelivery

import (
	"context"
	"fmt"
	"strings"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mqctl/migrate"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// An output collects the lines of a migration.
type output struct {
	mu   sync.Mutex // guards text
	text string
}

func (o *output) say(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text += fmt.Sprintf(format+"\n", args...)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text
}

// migration returns a migration from the source, which it reaches by AMQP at addr.
func (e ends) migration(addr string) (*migrate.Migration, *output) {
	out := new(output)
	return &migrate.Migration{
		Old:   &migrate.Broker{Name: "the old broker", API: e.source.API, AMQP: "amqp://" + addr},
		New:   &migrate.Broker{Name: "this broker", API: e.here.API},
		VHost: e.here.VHost, Say: out.say, Progress: func(string, uint64, uint64) {},
	}, out
}

// ended checks the result of a migration, and that its output has each of the lines.
func (e ends) ended(got, want error, out *output, lines ...string) {
	e.Helper()
	if got != want {
		e.Fatalf("the result is %v, want %v:\n%s", got, want, out)
	}
	for _, line := range lines {
		if !strings.Contains(out.String(), line) {
			e.Errorf("this is not said: %s\nbut\n%s", line, out)
		}
	}
}

func migrationToFullQueue(e ends) {
	fill(e.source, "q", 5)
	declare(e.here, "q", limited(3))
	for range 2 {
		m, out := e.migration(e.source.Addr)
		e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "blocked: the queue at this broker is full",
			"1 queues at the old broker are not finished")
	}
	expect(e.here, "q", 0, 3, 0)
	m, out := e.migration(e.source.Addr)
	e.ended(m.From(e.Context()), nil, out, "in all: 2 messages of 1 queues moved to this broker; all have arrived")
	expect(e.here, "q", 3, 5, 0)
}

// migrationFollows has a destination that refuses a message although its limit seems to leave room.
func migrationFollows(e ends) {
	fill(e.source, "a", 1)
	fill(e.source, "b", 1)
	policy := linktest.Path("policies", e.here.VHost, "full")
	e.here.Must(e.here.API.Put(e.Context(), policy,
		object{"pattern": "^a$", "definition": object{"max-length-bytes": 0, "overflow": "reject-publish"}}))
	follow := func(until func(*output), want error, lines ...string) {
		e.Helper()
		m, out := e.migration(e.source.Addr)
		m.Follow = true
		ctx, stop := context.WithCancel(e.Context())
		var err error
		var running sync.WaitGroup
		running.Go(func() { err = m.From(ctx) }) // ends with ctx
		defer running.Wait()
		defer stop()
		until(out)
		stop()
		running.Wait()
		e.ended(err, want, out, lines...)
	}
	// Each message in b shows that another pass has gone by the blocked queue.
	passes := func(*output) {
		holds(e.here, "b", 1)
		e.source.Put("", "b", 1, 1)
		holds(e.here, "b", 2)
		expect(e.here, "b", 0, 2, 0)
	}
	follow(passes, migrate.ErrIncomplete, "blocked: this broker refuses a message")
	follow(func(out *output) {
		wait.Until(e.here.T, "it is blocked", func() bool { return strings.Contains(out.String(), "blocked") })
		e.here.Must(e.here.API.Delete(e.Context(), policy))
		moved := "'a' in vhost '" + e.here.VHost + "': 1 messages moved"
		wait.Until(e.here.T, "it has moved", func() bool { return strings.Contains(out.String(), moved) })
	}, nil, "all have arrived")
	// Only now, because the migration would miss a message that is consumed before it counts.
	returns := int64(1) // by the end of the first run
	if e.source.IsRabbitMQ4() {
		returns += 2 // by the inspection in that run
	}
	expect(e.here, "a", 0, 1, returns)
}

func migrationBack(e ends) {
	fill(e.here, "q", 5)
	declare(e.source, "q", limited(3))
	m, out := e.migration(e.source.Addr)
	e.ended(m.Back(e.Context()), migrate.ErrIncomplete, out, "blocked: the queue at the old broker is full")
	expect(e.source, "q", 0, 3, 0)
	e.ended(m.Back(e.Context()), nil, out, "all have arrived")
	expect(e.source, "q", 3, 5, 0)
}

func migrationOfUnreadable(e ends) {
	fill(e.source, "a", 21)
	fill(e.source, "b", 3)
	way := linktest.NewProxy(e, e.source.Addr)
	way.Unreadable("20")
	for range 2 {
		m, out := e.migration(way.Addr)
		m.Only091 = true // or the message would go over AMQP 1.0
		e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "a message cannot be read", "1 messages stay")
		holds(e.source, "a", 1)
	}
	if a, b := e.here.Ready("a"), e.here.Ready("b"); a != 20 || b != 3 {
		e.Errorf("%d and %d messages have arrived, want 20 and 3", a, b)
	}
	expect(e.here, "a", 0, 20, 1)
	expect(e.source, "a", 20, 21, 3)
}

// migrationOfReturned checks that a failure does not return further messages if they were often returned before.
func migrationOfReturned(e ends) {
	fill(e.source, "q", 1)
	put(e.source, "q", strings.Repeat("x", messageMax+1))
	e.source.Put("", "q", 1, 1)
	declare(e.here, "q", nil)
	const returns = 2
	ch := e.source.Channel()
	get := func(n int) (last amqp.Delivery) {
		holds(e.source, "q", n)
		for range n {
			var err error
			last, _, err = ch.Get("q", false)
			e.source.Must(err)
		}
		return last
	}
	for range returns {
		e.source.Must(get(3).Nack(true, true))
	}
	holds(e.source, "q", 3)
	m, out := e.migration(e.source.Addr)
	e.ended(m.From(e.Context()), migrate.ErrIncomplete, out)
	if d := get(2); string(d.Body) != "1" || d.Headers["x-delivery-count"] != int64(returns) {
		e.Errorf("message %.20s was returned %v times", d.Body, d.Headers["x-delivery-count"])
	}
}

func migrationOfTooLarge(e ends) {
	fill(e.source, "a", 200)
	put(e.source, "a", strings.Repeat("x", messageMax+1))
	fill(e.source, "b", 3)
	for range 2 {
		m, out := e.migration(e.source.Addr)
		e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "queue 'a'", "PRECONDITION_FAILED - message size")
	}
	if a, b := e.here.Ready("a"), e.here.Ready("b"); a != 200 || b != 3 {
		e.Errorf("%d and %d messages have arrived, want 200 and 3", a, b)
	}
}

func migrationToDroppingQueue(e ends) {
	fill(e.source, "q", 5)
	declare(e.here, "q", amqp.Table{"x-max-length": 3})
	m, out := e.migration(e.source.Addr)
	e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "is full")
	expect(e.here, "q", 0, 3, 0)
	expect(e.source, "q", 3, 5, 0)

	declare(e.here, "brief", amqp.Table{"x-message-ttl": 0})
	fill(e.source, "brief", 2)
	e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "where 2 are missing")
}

func migrationOfUnreachable(e ends) {
	fill(e.source, "a", 1)
	fill(e.source, "b", 1)
	way := linktest.NewProxy(e, e.source.Addr)
	way.Cut()
	m, out := e.migration(way.Addr)
	e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "2 queues at the old broker are not finished")
	if n := strings.Count(out.String(), "amqp://"+way.Addr); n != 1 {
		e.Errorf("the reason is given %d times:\n%s", n, out)
	}
}

func migrationOfDelayed(e ends) {
	args := amqp.Table{"x-delayed-type": "fanout"}
	e.here.Must(e.here.Channel().ExchangeDeclare("later", "x-delayed-message", true, false, false, false, args))
	e.here.PutWith("later", "", amqp.Table{"x-delay": int32(3600000)})
	m, out := e.migration(e.source.Addr)
	wait.Until(e.here.T, "the message is reported", func() bool { return m.Back(e.Context()) == migrate.ErrIncomplete })
	e.ended(nil, nil, out, "1 delayed messages stay at this broker")
}

func migrationOfDeadLetters(e ends) {
	declare(e.here, "source", amqp.Table{
		"x-message-ttl": int32(0), "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
	})
	put(e.here, "source", "letter")
	m, out := e.migration(e.source.Addr)
	wait.Until(e.here.T, "the letter is reported", func() bool { return m.Back(e.Context()) == migrate.ErrIncomplete })
	e.ended(nil, nil, out, "1 messages cannot be consumed, such as dead letters")
}
