package amqp1_test

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// A queueKind is a kind of queue that links are tested with.
type queueKind struct {
	name      string
	arguments []any
	unordered bool
}

var queueKinds = []queueKind{
	{name: "classic"},
	{name: "quorum", arguments: []any{"x-queue-type", "quorum"}},
	{name: "priorities", arguments: []any{"x-max-priority", int32(9), "x-message-group", true}},
	{name: "partitioned", arguments: []any{"x-partitions", int32(3), "x-message-group", true}, unordered: true},
	{name: "subscription"},
}

// create declares a queue of the kind through p, fills it with n messages, and returns its address.
func (k queueKind) create(p *peer, suffix string, n int, arguments ...any) string {
	p.t.Helper()
	arguments = slices.Concat(k.arguments, arguments)
	var target string
	if k.name == "subscription" {
		target = p.declare("stream"+suffix, "x-queue-type", "stream")
		arguments = append(arguments, "x-subscribe", "stream"+suffix)
	}
	q := p.declare(k.name+suffix, arguments...)
	if target == "" {
		target = q
	}
	p.sender(target).fill(n)
	wait.Until(p.t, "the queue has its messages", func() bool { return p.describe(q, "message_count") == uint64(n) })
	return q
}

// same checks the bodies of messages.
func (k queueKind) same(t *testing.T, what string, got []received, want []string) {
	t.Helper()
	texts := bodies(got)
	if k.unordered {
		slices.Sort(texts)
		want = slices.Sorted(slices.Values(want))
	}
	equal(t, what, texts, want)
}

// checkLinks tests receivers on the node at, with queues that were declared on the node home.
func checkLinks(t *testing.T, home, at *warrentest.Node) {
	const total = 300
	for _, k := range queueKinds {
		for _, settled := range []bool{false, true} {
			bubble.Case(t, fmt.Sprintf("credit/%s/settled=%v", k.name, settled), func(t *testing.T) {
				a := from(amqp10.Source{Address: k.create(connect(t, home), "-credit-"+fmt.Sprint(settled), total)})
				if settled {
					a.SndSettleMode = 1
				}
				p := connect(t, at)
				l := p.attach(a)
				got := slices.Concat(l.take(7), l.take(1), l.take(100))
				if !settled {
					p.settle(&amqp10.Accepted{}, got...)
				}
				late, available := l.pause()
				equal(t, "messages beyond the credit", len(late), 0)
				if home == at { // else messages that have bounced may be on their way back
					equal(t, "available", available, total-108)
				}
				l.send(l.flow(50))
				late, _ = l.pause()
				if len(late) > 0 && !settled {
					p.settle(&amqp10.Accepted{}, late...)
				}
				equal(t, "the detach", l.detach(true), "detach ")
				k.same(t, "all messages", slices.Concat(got, late, p.attach(a).drain()), numbers(0, total))
			})
		}
		bubble.Case(t, "outcomes/"+k.name, func(t *testing.T) { k.testOutcomes(t, home, at) })
		bubble.Case(t, "browser/"+k.name, func(t *testing.T) {
			q, p := k.create(connect(t, home), "-browser", total), connect(t, at)
			l := p.attach(from(amqp10.Source{Address: q, DistributionMode: "copy"}))
			k.same(t, "browsed", append(l.take(3), l.drain()...), numbers(0, total))
			k.same(t, "consumed", p.receiver(q).drain(), numbers(0, total))
		})
	}
	bubble.Case(t, "window", func(t *testing.T) { // the messages are larger than the window, and than a proxy's credit
		feeder, p := connect(t, home), connect(t, at)
		q, body := feeder.declare("window"), strings.Repeat("x", 600<<10)
		for in, i := feeder.sender(q), 0; i < 20; i++ {
			in.publish(text(body))
		}
		p.window = 3
		l := p.receiver(q)
		l.send(l.flow(20))
		for complete := 0; complete < 20; p.send(p.sessionFlow()) {
			var frame amqp10.Transfer
			p.expect(&frame)
			if !frame.More {
				complete++
			}
		}
	})
	bubble.Case(t, "stream", func(t *testing.T) {
		p := connect(t, at)
		q := p.declare("stream", "x-queue-type", "stream")
		l := p.sender(q)
		for i := range 20 {
			l.publish(text(strconv.Itoa(i), section(application, object("n", int32(i)))))
		}
		offset := filter(amqp10.Symbol("rabbitmq:stream-offset-spec"), uint64(4))
		a := from(amqp10.Source{Address: q, Filter: append(offset, filter(sqlFilter, "n < 15")...)})
		for _, a.SndSettleMode = range []uint8{0, 1} {
			l := p.attach(a)
			got := l.take(3)
			late, _ := l.pause()
			equal(t, "messages beyond the credit", len(late), 0)
			equal(t, "the messages", bodies(append(got, l.drain()...)), numbers(4, 15))
			equal[any](t, "the offset", got[1].sections[annotations].(amqp10.Map).Get("x-stream-offset"), 5)
		}
	})
}

// testOutcomes follows one message through all ways back to its queue, and into a dead letter.
func (k queueKind) testOutcomes(t *testing.T, home, at *warrentest.Node) {
	p := connect(t, home)
	dead := p.declare(k.name + "-dead")
	q := k.create(p, "-outcomes", 1, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", k.name+"-dead")
	note := func(v string) amqp10.Raw { return amqp10.Append(nil, object(amqp10.Symbol("x-opt-note"), v)) }
	l := connect(t, at).receiver(q)
	m := l.take(1)[0]
	settles := func(outcome amqp10.Composite) func() { return func() { l.settle(outcome, m) } }
	for _, c := range []struct {
		name string
		do   func()
		want string
	}{
		{"released", settles(&amqp10.Released{}), "0"},
		{"modified", settles(&amqp10.Modified{MessageAnnotations: note("busy")}), "0"},
		{"failed", settles(&amqp10.Modified{DeliveryFailed: true}), "0*"},
		{"a detach", func() { l.detach(true); l = l.receiver(q) }, "0*"},
		{"an end", func() { l.send(&amqp10.End{}); l.ending(); l.begin(); l = l.receiver(q) }, "0*"},
		{"a close", func() { l.close(); l = connect(t, at).receiver(q) }, "0*"},
		{"a lost socket", func() { l.nc.Close(); l = connect(t, at).receiver(q) }, "0**"},
	} {
		c.do()
		m = l.take(1)[0]
		equal(t, "the message after "+c.name, m.String(), c.want)
		equal(t, "first-acquirer after "+c.name, m.sections[header].([]any)[3], false)
	}
	equal(t, "the annotation", m.sections[annotations].(amqp10.Map).Get("x-opt-note"), "busy")
	l.settle(&amqp10.Modified{UndeliverableHere: true, MessageAnnotations: note("broken")}, m)
	letter := p.receiver(dead).take(1)[0].sections[annotations].(amqp10.Map)
	death := letter.Get("x-opt-deaths").(amqp10.Array)[0].(amqp10.Map)
	equal(t, "the dead letter", []any{letter.Get("x-opt-note"), death.Get("reason")}, []any{"broken", "rejected"})
}

func TestLinks(t *testing.T) { bubble.Run(t, testLinks) }

func testLinks(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	checkLinks(t, n, n)
}

// A drain brings the messages that have to be read from the disk first, also those that a selector has to search for.
func TestDrainAfterRestart(t *testing.T) {
	long.SkipIfShort(t)
	bubble.Run(t, testDrainAfterRestart)
}

func testDrainAfterRestart(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	p := connect(t, b.Node(0))
	q := p.declare("q")
	l := p.sender(q)
	for range 20 {
		l.fill(1000)
	}
	l.publish(text("needle", section(application, object("n", int32(1)))))
	p.close()
	b.Restart()
	p = connect(t, b.Node(0))
	selecting := p.attach(from(amqp10.Source{Address: q, Filter: filter(jmsSelector, "n = 1")}))
	equal(t, "selected", bodies(selecting.drain()), []string{"needle"})
	equal(t, "the others", len(p.receiver(q).drain()), 20000)
}

// The session's window counts frames, and may close in the middle of a message.
func TestWindow(t *testing.T) { bubble.Run(t, testWindow) }

func testWindow(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	feeder := connect(t, n)
	q, body := feeder.declare("q"), strings.Repeat("0123456789", 30000)
	footed := append(text(body), section(footer, object(amqp10.Symbol("x-sum"), "1"))...)
	in := feeder.sender(q)
	for _, m := range [][]byte{footed, text("second"), text("third")} {
		equal(t, "the outcome", in.publish(m), "accepted")
	}
	own := hello("small")
	own.MaxFrameSize = 512
	p := connectAs(t, n, "guest", own)
	p.window = 3
	l := p.receiver(q)
	l.send(l.flow(1))
	var encoded []byte
	for frame := (amqp10.Transfer{More: true}); frame.More; {
		if p.transfers == 3 {
			l.send(&amqp10.Detach{Handle: l.handle}) // its answer has to wait for the rest of the message
		}
		if p.transfers%3 == 0 && p.transfers > 0 {
			echo := p.sessionFlow()
			echo.IncomingWindow, echo.Echo = 0, true
			p.send(echo)
			p.expect(echo) // and no transfer
			equal(t, "next-outgoing-id", echo.NextOutgoingID, p.transfers)
			p.send(p.sessionFlow())
		}
		raw := p.next()
		part, err := frame.Decode(raw)
		must(t, err)
		encoded = append(encoded, part...)
		if len(raw)+amqp10.FrameOverhead > 512 {
			t.Fatalf("a frame has a body of %d bytes", len(raw))
		}
	}
	if !bytes.HasSuffix(encoded, footed[len(section(header, []any{true})):]) {
		t.Error("the message has changed")
	}
	equal(t, "after the message", p.ending(), "detach ")

	// While the window is closed, the messages stay in the queue.
	equal(t, "the large message", len(feeder.receiver(q).take(1)[0].String()), len(body))
	p.window = 0
	l = p.receiver(q)
	f := l.flow(10)
	f.Echo = true
	got, answer := l.ask(f)
	equal(t, "with a closed window", []any{len(got), answer.Available.Value}, []any{0, 2})
	p.window = 1
	p.send(p.sessionFlow())
	equal(t, "with a window of one frame", l.receive().String(), "second")
	equal(t, "the ready messages", feeder.describe(q, "message_count"), 1)
}

// A message above the receiver's limit ends the link, and stays in its queue.
func TestReceiversLimit(t *testing.T) { bubble.Run(t, testReceiversLimit) }

func testReceiversLimit(t *testing.T) {
	p := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	q := p.declare("q")
	p.sender(q).publish(text(strings.Repeat("x", 1000)))
	a := from(amqp10.Source{Address: q})
	a.MaxMessageSize = 1000
	l := p.attach(a)
	l.send(l.flow(1))
	var aborted amqp10.Transfer
	p.expect(&aborted)
	equal(t, "the answer", []any{aborted.Aborted, p.ending()}, []any{true, "detach link:message-size-exceeded"})
	equal(t, "the next receiver", len(p.receiver(q).drain()), 1)
}

// A settled delivery cannot return, so a limit would destroy the larger messages.
func TestSettledReceiverWithLimit(t *testing.T) { bubble.Run(t, testSettledReceiverWithLimit) }

func testSettledReceiverWithLimit(t *testing.T) {
	p := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	q := p.declare("q")
	p.sender(q).publish(text(strings.Repeat("x", 1000)))
	a := from(amqp10.Source{Address: q})
	a.MaxMessageSize, a.SndSettleMode = 1000, 1
	l := p.attach(a)
	l.send(l.flow(1))
	equal(t, "the answer", p.ending(), "detach invalid-field")
	equal(t, "the next receiver", len(p.receiver(q).drain()), 1)
}

func TestDeletedQueue(t *testing.T) { bubble.Run(t, testDeletedQueue) }

func testDeletedQueue(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	admin := connect(t, n)
	q := admin.declare("q")
	receiver, sender, bare := connect(t, n).receiver(q), connect(t, n).sender(q), connect(t, n).sender("q")
	admin.call("DELETE", q, nil)
	equal(t, "the receiver", receiver.ending(), "detach resource-deleted")
	sender.post(text(""), true, nil)
	equal(t, "the sender", sender.ending(), "detach resource-deleted")
	equal(t, "a sender with the bare name", bare.publish(text("")), "accepted")
	equal(t, "the new queue", []any{admin.describe(q, "message_count"), admin.describe(q, "durable")}, []any{1, true})
}

// The sender's sections survive the disk and a dead letter, and AMQP 0-9-1 reads the same message.
func TestOneMessageForAllProtocols(t *testing.T) { bubble.Run(t, testOneMessageForAllProtocols) }

func testOneMessageForAllProtocols(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	p := connect(t, b.Node(0))
	dead := p.declare("dead")
	q := p.declare("q", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
	bare := slices.Concat(
		section(properties, []any{uint64(7), []byte("guest"), "to", "subject", "/queues/a%20b"}),
		section(application, object("n", uint64(1<<63), "s", amqp10.Symbol("x"))),
		section(value, "hello"), section(footer, object(amqp10.Symbol("x-sum"), "1")),
	)
	equal(t, "the outcome", p.sender(q).publish(append(section(header, []any{true}), bare...)), "accepted")
	p.close()
	b.Restart()

	c, err := bubble.DialAMQP(t, b.URL())
	must(t, err)
	defer c.Close()
	ch, err := c.Channel()
	must(t, err)
	d, _, err := ch.Get("q", false)
	must(t, err, d.Reject(false))
	equal(t, "over AMQP 0-9-1", []string{string(d.Body), d.MessageId, d.ReplyTo, d.Type},
		[]string{"hello", "7", "a b", "subject"})
	if m := connect(t, b.Node(0)).receiver(dead).take(1)[0]; !bytes.HasSuffix(m.encoded, bare) {
		t.Errorf("the dead letter is %v", m.sections)
	}
}

func TestDirectReplies(t *testing.T) { bubble.Run(t, testDirectReplies) }

func testDirectReplies(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	p, service := connect(t, n), connect(t, n)
	var links []*testLink
	var addresses []string
	for range 2 { // a channel of AMQP 0-9-1 can have only one
		l := p.attach(from(amqp10.Source{Dynamic: true, Capabilities: amqp10.Symbols{"rabbitmq:volatile-queue"}}))
		var source amqp10.Source
		source.Decode(l.answer.Source)
		links, addresses = append(links, l), append(addresses, source.Address)
	}
	for i, l := range links {
		f := l.flow(1)
		f.Echo = true
		l.ask(f)
		equal(t, "the outcome", service.sender(addresses[i]).publish(text(addresses[i])), "accepted")
		equal(t, "the reply", l.receive().String(), addresses[i])
	}
	replier := service.sender(addresses[0])
	links[0].detach(true)
	equal(t, "a late reply", replier.publish(text("")), "released")
}

// During an alarm publishes wait, and all that frees memory goes on.
func TestAlarm(t *testing.T) { bubble.Run(t, testAlarm) }

func testAlarm(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	p := connect(t, b.Node(0))
	q := p.declare("q")
	early, consumer, coordinator := p.sender(q), p.receiver(q), p.coordinator()
	early.fill(2)
	b.Block()
	var f amqp10.Flow
	p.expect(&f)
	equal(t, "the link that loses its credit", f.Handle.Value, early.handle)
	equal(t, "its credit", f.LinkCredit, amqp10.Some[uint32](0))
	early.post(text("held"), true, nil) // as if the message had been in transit
	late := p.attach(to(q))
	got := consumer.take(2)
	p.settle(&amqp10.Accepted{}, got[0])
	id := coordinator.declareTransaction()
	p.settle(&amqp10.TransactionalState{TxnID: id, Outcome: amqp10.Encode(&amqp10.Accepted{})}, got[1])
	equal(t, "a commit of settlements", coordinator.discharge(id, false), "accepted")
	consumer.detach(true)
	equal(t, "the messages during the alarm", p.describe(q, "message_count"), 0)
	late.post(text("without credit"), true, nil)
	equal(t, "a new sender", p.ending(), "detach link:transfer-limit-exceeded")
	waiting := p.attach(to(q))

	b.Unblock()
	credit := map[uint32]bool{}
	for range 2 {
		p.expect(&f)
		credit[f.Handle.Value] = f.LinkCredit.Value > 0
	}
	equal(t, "the links that get credit", credit, map[uint32]bool{early.handle: true, waiting.handle: true})
	waiting.publish(text("after"))
	equal(t, "the messages after the alarm", bodies(p.receiver(q).drain()), []string{"held", "after"})
}

// A decision on transactional messages frees resources, so it passes an alarm.
func TestDecisionDuringAlarm(t *testing.T) { bubble.Run(t, testDecisionDuringAlarm) }

func testDecisionDuringAlarm(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	p := connect(t, b.Node(0))
	q := p.declare("q")
	phase := func(name string) []byte {
		const id, phase amqp10.Symbol = "x-transaction-id", "x-transaction"
		return section(annotations, object(id, "t", phase, name))
	}
	equal(t, "the message", p.sender(q).publish(text("prepared", phase("prepare"))), "accepted")
	equal(t, "the queue before the decision", p.describe(q, "message_count"), 0)
	b.Block()
	equal(t, "the decision", p.sender("/queues/amq.transactions").publish(text("", phase("commit"))), "accepted")
	equal(t, "the queue", bodies(p.receiver(q).take(1)), []string{"prepared"})
}

// A browser is no way past a rate of deliveries.
func TestBrowserWithinRate(t *testing.T) { bubble.Run(t, testBrowserWithinRate) }

func testBrowserWithinRate(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	p := connect(t, n)
	q := p.declare("q")
	p.sender(q).fill(200)
	// Unlike a vhost's limit, a policy is in effect when the call returns.
	api(t, n, "PUT", "policies/%2F/rate", `{"pattern": "^q$", "definition": {"max-deliver-rate": 1}}`)
	l := p.attach(from(amqp10.Source{Address: q, DistributionMode: "copy"}))
	l.send(l.flow(200))
	l.receive()
	if rest, _ := l.pause(); len(rest) > 150 { // without a rate all come in one batch
		t.Errorf("%d more messages have come", len(rest))
	}
}

// A client that sends settled messages over its rate and closes loses nothing.
func TestRate(t *testing.T) { bubble.Run(t, testRate) }

func testRate(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	admin := connect(t, n)
	q := admin.declare("q")
	api(t, n, "PUT", "vhost-limits/%2F/max-publish-rate", `{"value": 200}`)
	l := connect(t, n).sender(q)
	for _, body := range numbers(0, 400) {
		l.post(text(body), true, nil)
	}
	l.send(&amqp10.Detach{Handle: l.handle, Closed: true})
	l.send(&amqp10.End{})
	l.send(&amqp10.Close{})
	equal(t, "the answers", []string{l.ending(), l.ending(), l.ending()}, []string{"detach ", "end ", "close "})
	equal(t, "the messages", bodies(admin.receiver(q).drain()), numbers(0, 400))
}

// A close that has waited for held messages gets its answer.
func TestCloseOverRate(t *testing.T) { bubble.Run(t, testCloseOverRate) }

func testCloseOverRate(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	admin := connect(t, n)
	q := admin.declare("q")
	api(t, n, "PUT", "vhost-limits/%2F/max-publish-rate", `{"value": 200}`)
	l := connect(t, n).sender(q)
	for _, body := range numbers(0, 300) {
		l.post(text(body), true, nil)
	}
	l.close()
	equal(t, "the messages", bodies(admin.receiver(q).drain()), numbers(0, 300))
}
