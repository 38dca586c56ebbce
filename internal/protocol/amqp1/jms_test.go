package amqp1_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// coordinator attaches a link that controls transactions.
func (p *peer) coordinator() *testLink {
	p.t.Helper()
	l := p.attach(amqp10.Attach{Target: amqp10.Encode(&amqp10.Coordinator{})})
	p.expect(&amqp10.Flow{})
	return l
}

func (l *testLink) declareTransaction() (id []byte) {
	l.t.Helper()
	l.post(section(value, &amqp10.Declare{}), false, nil)
	state, _ := l.outcome()
	var declared amqp10.Declared
	_, err := declared.Decode(state)
	must(l.t, err)
	return declared.TxnID
}

func (l *testLink) discharge(id []byte, fail bool) (outcome string) {
	l.t.Helper()
	return l.publish(section(value, &amqp10.Discharge{TxnID: id, Fail: fail}))
}

// publishIn is publish in a transaction.
func (l *testLink) publishIn(id, message []byte) (outcome string) {
	l.t.Helper()
	l.post(message, false, amqp10.Encode(&amqp10.TransactionalState{TxnID: id}))
	state, _ := l.outcome()
	return nameOf(state)
}

func (p *peer) acceptIn(id []byte, list ...received) {
	p.t.Helper()
	p.settle(&amqp10.TransactionalState{TxnID: id, Outcome: amqp10.Encode(&amqp10.Accepted{})}, list...)
}

const rolledBack = "rejected transaction:rollback"

// Each transaction takes a message from one queue, and sends a message to two others.
func TestTransactions(t *testing.T) { bubble.Run(t, testTransactions) }

func testTransactions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	type parts struct {
		*peer
		id                   []byte
		coordinator, relay   *testLink
		first, second, input string
	}
	for _, c := range []struct {
		name      string
		end       func(x parts) (outcome string)
		want      string
		committed bool
	}{
		{"commit", func(x parts) string { return x.coordinator.discharge(x.id, false) }, "accepted", true},
		{"rollback", func(x parts) string { return x.coordinator.discharge(x.id, true) }, "accepted", false},
		{"twice", func(x parts) string {
			x.coordinator.discharge(x.id, false)
			return x.coordinator.discharge(x.id, true)
		}, "rejected transaction:unknown-id", true},
		{"detach", func(x parts) string { return x.coordinator.detach(true) }, "detach ", false},
		{"close", func(x parts) string { x.close(); return "" }, "", false},
		{"full", func(x parts) string {
			x.relay.publishIn(x.id, text("too many", property(amqp10.To, x.second)))
			return x.coordinator.discharge(x.id, false)
		}, rolledBack, false},
		{"refused", func(x parts) string {
			x.relay.publishIn(x.id, text("lost", property(amqp10.To, "/exchanges/none")))
			return x.coordinator.discharge(x.id, false)
		}, rolledBack, false},
	} {
		bubble.Case(t, c.name, func(t *testing.T) {
			observer, p := connect(t, n), connect(t, n)
			x := parts{peer: p, coordinator: p.coordinator(), relay: p.sender("")}
			x.input, x.first = p.declare(c.name+"-input"), p.declare(c.name+"-first")
			x.second = p.declare(c.name+"-second", "x-max-length", int32(1), "x-overflow", "reject-publish")
			p.sender(x.input).fill(2)
			x.id = x.coordinator.declareTransaction()
			p.acceptIn(x.id, p.receiver(x.input).take(2)...)
			for _, q := range []string{x.first, x.second} {
				equal(t, "the outcome", x.relay.publishIn(x.id, text("sent", property(amqp10.To, q))), "accepted")
			}
			contents := func() (all [][]string) {
				for _, q := range []string{x.input, x.first, x.second} {
					all = append(all, bodies(observer.receiver(q).drain()))
				}
				return all
			}
			equal(t, "before the end", contents(), [][]string{nil, nil, nil})
			equal(t, "the end", c.end(x), c.want)
			if c.committed {
				p.close()
				equal(t, "after the end", contents(), [][]string{nil, {"sent"}, {"sent"}})
			} else {
				equal(t, "after the end", contents(), [][]string{{"0*", "1*"}, nil, nil})
			}
		})
	}
}

// A crash right after a commit undoes none of its settlements. A message that was delivered outside the transaction
// comes again, and says so.
func TestCrashAfterCommit(t *testing.T) { bubble.Run(t, testCrashAfterCommit) }

func testCrashAfterCommit(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	for _, k := range queueKinds {
		p := connect(t, b.Node(0))
		q, coordinator := k.create(p, "-crash", 2), p.coordinator()
		got := p.receiver(q).take(2)
		id := coordinator.declareTransaction()
		p.acceptIn(id, got[0])
		equal(t, "the commit", coordinator.discharge(id, false), "accepted")
		b.Kill()
		b.Restart()
		equal(t, k.name, bodies(connect(t, b.Node(0)).receiver(q).drain()), []string{got[1].String() + "*"})
	}
}

// jmsHello returns the open of a JMS client with a client id.
func jmsHello(id string) *amqp10.Open {
	open := hello(id)
	open.DesiredCapabilities = amqp10.Symbols{"sole-connection-for-container"}
	return open
}

// subscription returns the attach for a subscription to a topic.
func subscription(name, topic, selector string, durable bool, more ...amqp10.Symbol) amqp10.Attach {
	source := amqp10.Source{Address: topic, Capabilities: append(more, "topic")}
	if durable {
		source.Durable, source.ExpiryPolicy = 2, "never"
	}
	if selector != "" {
		source.Filter = filter(jmsSelector, selector)
	}
	a := from(source)
	a.Name = name
	return a
}

func TestSubscriptions(t *testing.T) { bubble.Run(t, testSubscriptions) }

func testSubscriptions(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	n := b.Node(0)
	publish := func(topic, body string) {
		t.Helper()
		p := connect(t, n)
		equal(t, "the outcome", p.sender(topic, "topic").publish(text(body)), "accepted")
		p.close()
	}
	durable := subscription("sub", "news.>", "", true)
	p := connectAs(t, n, "guest", jmsHello("app"))
	p.attach(durable).detach(false)
	p.close()
	publish("news.a.b", "while away")
	publish("sport", "for nobody")
	b.Restart()

	p = connectAs(t, n, "guest", jmsHello("app"))
	l := p.attach(durable)
	equal(t, "after a restart", bodies(l.drain()), []string{"while away"})
	p.attach(durable)
	equal(t, "a second consumer", p.ending(), "detach resource-locked")
	changed := subscription("sub", "news.>", "JMSPriority > 1", true)
	p.attach(changed)
	equal(t, "another selector while it is in use", p.ending(), "detach resource-locked")
	equal(t, "another client's", len(connectAs(t, n, "guest", jmsHello("other")).attach(durable).drain()), 0)
	l.detach(false)
	l = p.attach(changed)
	equal(t, "with another selector", len(l.drain()), 0)
	l.detach(false)
	equal(t, "unsubscribing", p.attach(amqp10.Attach{Name: "sub", Role: true}).detach(true), "detach ")
	p.attach(amqp10.Attach{Name: "sub", Role: true})
	equal(t, "unsubscribing again", p.ending(), "detach not-found")

	one := p.attach(subscription("s|global", "jobs", "", true, "shared", "global"))
	two := connect(t, n).attach(subscription("s|global2", "jobs", "", true, "shared", "global"))
	publish("jobs", "0")
	publish("jobs", "1")
	equal(t, "shared", bodies(append(one.take(1), two.drain()...)), []string{"0", "1"})
	equal(t, "unsubscribing while it is in use", one.detach(true), "detach resource-locked")

	l = p.attach(from(amqp10.Source{Address: "chat", Capabilities: topics, Filter: filter(noLocal, "")}))
	p.sender("chat", "topic").publish(text("own"))
	publish("chat", "other's")
	equal(t, "no-local", bodies(l.drain()), []string{"other's"})
}

func TestTemporaryDestinations(t *testing.T) { bubble.Run(t, testTemporaryDestinations) }

func testTemporaryDestinations(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	for _, kind := range []amqp10.Symbols{{"temporary-queue"}, {"temporary-topic"}} {
		p, service := connect(t, n), connect(t, n)
		target := amqp10.Target{Dynamic: true, Capabilities: kind}
		creator := p.attach(amqp10.Attach{Target: amqp10.Encode(&target)})
		target.Decode(creator.answer.Target)
		l := p.attach(from(amqp10.Source{Address: target.Address, Capabilities: kind}))
		equal(t, "the outcome", service.sender(target.Address, kind...).publish(text("pong")), "accepted")
		equal(t, "the reply", bodies(l.drain()), []string{"pong"})
		l.detach(true)
		creator.detach(true)
		service.attach(to(target.Address, kind...))
		equal(t, "after its deletion", service.ending(), "detach not-found")
	}
}

// checkClientID checks that a client id belongs to one connection at a time.
func checkClientID(t *testing.T, one, other *warrentest.Node) {
	try := func() (ending string) {
		p := dial(t, other)
		p.login("ANONYMOUS", "")
		p.open(jmsHello("unique"))
		p.send(&amqp10.Close{})
		return p.ending()
	}
	owner := connectAs(t, one, "guest", jmsHello("unique"))
	equal(t, "a second connection", try(), "close invalid-field")
	owner.close()
	equal(t, "after a close", try(), "close ")
	connectAs(t, one, "guest", jmsHello("unique")).nc.Close()
	wait.Until(t, "the id is free after a lost socket", func() bool { return try() == "close " })
}

func TestClientID(t *testing.T) { bubble.Run(t, testClientID) }

func testClientID(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	checkClientID(t, n, n)
}

// A logWatcher passes on the lines of the broker's log that have a text.
type logWatcher struct {
	bubble.Host
	text  string
	lines chan string
}

func (w logWatcher) Logf(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); strings.Contains(line, w.text) {
		w.lines <- line
	}
}

func TestUndeliverableMessageIsLogged(t *testing.T) {
	bubble.Run(t, testUndeliverableMessageIsLogged)
}

func testUndeliverableMessageIsLogged(t *testing.T) {
	log := logWatcher{bubble.Host{TB: t}, "undeliverable", make(chan string, 1)}
	p := connect(t, warrentest.Start(log).Node(0))
	q := p.declare("orders")
	p.sender(q).fill(1)
	p.settle(&amqp10.Modified{UndeliverableHere: true}, p.receiver(q).take(1)...)
	if line := <-log.lines; !strings.Contains(line, "orders") {
		t.Errorf("the line does not name the queue: %s", line)
	}
}
