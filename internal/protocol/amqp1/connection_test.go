package amqp1_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

func TestLogin(t *testing.T) { bubble.Run(t, testLogin) }

func testLogin(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	closed := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("anonymous_login_user = none")).Node(0)
	for _, c := range []struct {
		name      string
		node      *warrentest.Node
		mechanism amqp10.Symbol
		response  string
		code      uint8
	}{
		{"a password", n, "PLAIN", "\x00guest\x00guest", 0},
		{"a wrong password", n, "PLAIN", "\x00guest\x00wrong", 1},
		{"an unknown mechanism", n, "GSSAPI", "", 1},
		{"anonymous", n, "ANONYMOUS", "", 0},
		{"anonymous where that is off", closed, "ANONYMOUS", "", 1},
	} {
		equal(t, c.name, dial(t, c.node).login(c.mechanism, c.response), c.code)
	}

	equal(t, "no SASL", dial(t, n).header(amqp10.ProtocolHeader), amqp10.ProtocolHeader)
	equal(t, "no SASL and no anonymous", dial(t, closed).header(amqp10.ProtocolHeader), amqp10.SASLHeader)

	p := dial(t, n)
	p.header(amqp10.SASLHeader)
	p.expect(&amqp10.SASLMechanisms{})
	p.write(amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, &amqp10.SASLInit{Mechanism: "PLAIN"}))
	p.expect(&amqp10.SASLChallenge{})
	p.write(amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, &amqp10.SASLResponse{Response: []byte("\x00guest\x00guest")}))
	outcome := amqp10.SASLOutcome{Code: 9}
	p.expect(&outcome)
	equal(t, "a password after a challenge", outcome.Code, 0)
}

func TestOpen(t *testing.T) { bubble.Run(t, testOpen) }

func testOpen(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	api(t, n, "PUT", "vhosts/other", "")
	permit(t, n, "ann", ".*", ".*", ".*")
	for _, c := range []struct {
		name   string
		change func(*amqp10.Open)
		want   string
	}{
		{"a host's name", func(o *amqp10.Open) { o.Hostname = "broker.example" }, "close "},
		{"the smallest frames", func(o *amqp10.Open) { o.MaxFrameSize = 512 }, "close "},
		{"smaller frames", func(o *amqp10.Open) { o.MaxFrameSize = 511 }, "close invalid-field"},
		{"a short timeout", func(o *amqp10.Open) { o.IdleTimeOut = 999 }, "close invalid-field"},
		{"an unknown vhost", func(o *amqp10.Open) { o.Hostname = "vhost:none" }, "close not-allowed"},
		{"another's vhost", func(o *amqp10.Open) { o.Hostname = "vhost:other" }, "close not-allowed"},
	} {
		p, own := dial(t, n), hello("test")
		c.change(own)
		p.login("PLAIN", "\x00ann\x00ann")
		answer := p.open(own)
		if size := len(amqp10.AppendFrame(nil, 0, 0, &answer)); size > amqp10.FrameMinSize {
			t.Errorf("%s: open has %d bytes", c.name, size)
		}
		equal(t, "the product", []any{answer.Properties.Get("product"), answer.Properties.Get("version")},
			[]any{"RabbitMQ", "4.2.5"})
		p.send(&amqp10.Close{})
		equal(t, c.name, p.ending(), c.want)
	}
}

// The broker sends empty frames as the client asks, and disconnects a silent client by its own timeout.
func TestIdleTimeout(t *testing.T) { bubble.Run(t, testIdleTimeout) }

func testIdleTimeout(t *testing.T) {
	own := hello("test")
	own.IdleTimeOut = 1000
	p := connectAs(t, warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("heartbeat = 3")).Node(0), "guest", own)
	rest, err := io.ReadAll(p.in)
	must(t, err)
	if len(rest) == 0 || len(bytes.ReplaceAll(rest, []byte(amqp10.EmptyFrame), nil)) > 0 {
		t.Errorf("a silent client got % x", rest)
	}
}

// Each fault ends only what it has to.
func TestFaults(t *testing.T) { bubble.Run(t, testFaults) }

func testFaults(t *testing.T) {
	limits := warrentest.Settings("max_message_size = 200000\nlink_max_per_session = 8")
	n := warrentest.Start(bubble.Host{TB: t}, limits).Node(0)
	bystander := connect(t, n)
	q := bystander.declare("q")
	raw := func(b []byte) func(*peer) { return func(p *peer) { p.write(b) } }
	sends := func(c amqp10.Composite) func(*peer) { return func(p *peer) { p.send(c) } }
	attaches := func(a amqp10.Attach) func(*peer) { return func(p *peer) { p.attach(a) } }
	filters := func(descriptor, v any) func(*peer) {
		return attaches(from(amqp10.Source{Address: q, Filter: filter(descriptor, v)}))
	}
	second := from(amqp10.Source{Address: q})
	second.RcvSettleMode = 1
	for _, c := range []struct {
		name string
		do   func(*peer)
		want string
	}{
		{"a frame above the limit", raw([]byte("\x7f\x00\x00\x00\x02\x00\x00\x00")), "close connection:framing-error"},
		{"a frame below its header", raw([]byte("\x00\x00\x00\x04\x02\x00\x00\x00")), "close connection:framing-error"},
		{"a frame of SASL", raw([]byte("\x00\x00\x00\x08\x02\x01\x00\x00")), "close connection:framing-error"},
		{"an unknown descriptor", raw(frame(0, section(0x19, []any{}))), "close decode-error"},
		{"a list that lies", raw(frame(0, []byte("\x00\x53\x13\xc0\x09\x09\x43"))), "close decode-error"},
		{"a missing field", raw(frame(0, section(0x12, []any{"name"}))), "close decode-error"},
		{"a second open", sends(hello("again")), "close illegal-state"},
		{"a channel without a session", raw(frame(7, amqp10.Encode(&amqp10.End{}))), "close illegal-state"},
		{"a channel in use", sends(&amqp10.Begin{}), "close illegal-state"},
		{"a channel above the limit", raw(frame(9999, amqp10.Encode(&amqp10.Begin{}))),
			"close connection:framing-error"},

		{"an unknown handle", sends(&amqp10.Transfer{Handle: 3}), "end session:unattached-handle"},
		{"a handle above the limit", sends(&amqp10.Attach{Handle: 8}), "end resource-limit-exceeded"},
		{"a handle in use", func(p *peer) { p.send(&amqp10.Attach{Handle: p.sender(q).handle}) },
			"end session:handle-in-use"},
		{"an unknown outcome", sends(&amqp10.Disposition{Role: true, State: section(0x99, []any{})}),
			"end invalid-field"},
		{"annotations for a long range", sends(&amqp10.Disposition{
			Role: true, Last: amqp10.Some[uint32](1 << 20),
			State: amqp10.Encode(&amqp10.Modified{MessageAnnotations: amqp10.Append(nil, object("x-a", "b"))}),
		}), "end resource-limit-exceeded"},

		{"an unknown queue", attaches(to("/queues/none")), "detach not-found"},
		{"an unknown exchange", attaches(to("/exchanges/none/key")), "detach not-found"},
		{"an unknown kind of address", attaches(to("/mailbox/x")), "detach invalid-field"},
		{"a wrong escape", attaches(to("/queues/%zz")), "detach invalid-field"},
		{"a long name", attaches(to(strings.Repeat("q", 256))), "detach invalid-field"},
		{"the default exchange", attaches(to("/exchanges/amq.default/q")), "detach invalid-field"},
		{"a reserved name", attaches(to("amq.mine")), "detach not-found"},
		{"settling second", attaches(second), "detach not-implemented"},
		{"an unknown filter", filters(amqp10.Symbol("example:filter"), "x"), "detach invalid-field"},
		{"a wrong selector", filters(jmsSelector, "a = = 1"), "detach invalid-field"},
		{"an offset in a queue", filters(amqp10.Symbol("rabbitmq:stream-offset-spec"), "first"),
			"detach invalid-field"},
		{"a transfer from a receiver", func(p *peer) { p.send(p.receiver(q).transfer()) }, "detach illegal-state"},
		{"a transfer without an id", func(p *peer) { p.send(&amqp10.Transfer{Handle: p.sender(q).handle}) },
			"detach invalid-field"},
		{"a large message", func(p *peer) { p.sender(q).post(text(strings.Repeat("x", 200000)), false, nil) },
			"detach link:message-size-exceeded"},
		{"a settled message that is malformed", func(p *peer) { p.sender(q).post([]byte("x"), true, nil) },
			"detach decode-error"},
		{"another's user-id", func(p *peer) { p.sender(q).post(text("", property(amqp10.UserID, "ann")), false, nil) },
			"detach unauthorized-access"},
	} {
		p := connect(t, n)
		c.do(p)
		equal(t, c.name, p.ending(), c.want)
		switch scope, _, _ := strings.Cut(c.want, " "); scope {
		case "end":
			p.send(&amqp10.End{})
			p.begin()
			fallthrough
		case "detach":
			equal(t, "a publish after "+c.name, p.sender("/exchanges/amq.fanout").publish(text("")), "released")
		}
	}
	equal(t, "the messages in the queue", bystander.describe(q, "message_count"), 0)

	deep := append(bytes.Repeat([]byte("\x00\x53\x01"), 1000), 0x40)
	l, relay := bystander.sender(q), bystander.sender("")
	jms := section(annotations, amqp10.Map{{Key: amqp10.Symbol("x-opt-jms-dest"), Value: int8(0)}})
	foreign := section(properties, []any{nil, "ann", q})
	for _, c := range []struct {
		name    string
		link    *testLink
		message []byte
		want    string
	}{
		{"no sections", l, []byte("hello"), "rejected decode-error"},
		{"deep nesting", l, section(value, amqp10.Raw(deep)), "rejected decode-error"},
		{"two properties", l, text("", property(amqp10.UserID, "ann"), property(amqp10.To, "")),
			"rejected decode-error"},
		{"no address", relay, text(""), "rejected precondition-failed"},
		{"an unknown exchange", relay, text("", property(amqp10.To, "/exchanges/none")), "rejected not-found"},
		{"an unknown queue", relay, text("", property(amqp10.To, "/queues/none")), "released"},
		{"another's user-id from JMS", relay, text("", jms, foreign), "rejected unauthorized-access"},
		{"a good message", relay, text("good", property(amqp10.To, q)), "accepted"},
	} {
		equal(t, c.name, c.link.publish(c.message), c.want)
	}
	relay.post(text("", foreign), false, nil)
	equal(t, "another's user-id", relay.ending(), "detach "+refused)

	aborted := l.transfer()
	aborted.More = true
	l.send(aborted, text("aborted")...)
	l.send(&amqp10.Transfer{Handle: l.handle, Aborted: true})
	equal(t, "a message after an abort", l.publish(text("last")), "accepted")
	equal(t, "the queue", bodies(bystander.receiver(q).drain()), []string{"good", "last"})
}

func TestManagement(t *testing.T) { bubble.Run(t, testManagement) }

func testManagement(t *testing.T) {
	p := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	binding := func(arguments ...any) amqp10.Map {
		return object("source", "x", "destination_queue", "a b", "binding_key", "k;1",
			"arguments", object(arguments...))
	}
	for _, c := range []struct {
		method, path string
		body         any
		want         string
	}{
		{"PUT", "/queues/a%20b", nil, "201"},
		{"PUT", "/queues/a%20b", object("durable", true), "200"},
		{"PUT", "/queues/a%20b", object("durable", false), "409"},
		{"PUT", "/queues/a%20b", object("durable", "yes"), "400"},
		{"PUT", "/queues/a%20b", object("lazy", true), "400"},
		{"PUT", "/queues/a%20b", "text", "400"},
		{"PUT", "/queues/q", object("arguments", object("x-max-length", amqp10.UUID{})), "400"},
		{"PUT", "/queues/q", object("arguments", object("x-max-length", "long")), "409"},
		{"PUT", "/queues/q", object("exclusive", true, "arguments", object("x-queue-type", "quorum")), "400"},
		{"PUT", "/queues/", nil, "400"},
		{"PUT", "/queues/%", nil, "400"},
		{"PUT", "/queues/amq.mine", nil, "403"},
		{"PUT", "/queues/s", object("arguments", object("x-queue-type", "stream")), "201"},
		{"DELETE", "/queues/s/messages", nil, "400"},
		{"DELETE", "/queues/none/messages", nil, "404"},
		{"DELETE", "/queues/none", nil, "200"},
		{"GET", "/queues/none", nil, "404"},
		{"POST", "/queues/s", nil, "405"},
		{"GET", "/nodes", nil, "404"},
		{"PUT", "/exchanges/x", object("type", "headers"), "204"},
		{"PUT", "/exchanges/x", nil, "409"},
		{"PUT", "/exchanges/y", object("type", "none"), "400"},
		{"PUT", "/exchanges/amq.default", nil, "403"},
		{"DELETE", "/exchanges/amq.topic", nil, "403"},
		{"POST", "/bindings", binding(), "204"},
		{"POST", "/bindings", binding("colour", "red"), "204"},
		{"POST", "/bindings", object("source", "none", "destination_queue", "s"), "400"},
		{"POST", "/bindings", object("source", "", "destination_queue", "s"), "403"},
		{"DELETE", "/bindings/src=x;dstq=a%20b;key=k%3B1;args=", nil, "204"},
		{"PUT", "/auth/tokens", []byte("guest"), "204"},
	} {
		if status, answer := p.call(c.method, c.path, c.body); status != c.want {
			t.Errorf("%s %s %v: got %s %v, want %s", c.method, c.path, c.body, status, answer, c.want)
		}
	}
	list := func() []any {
		_, answer := p.call("GET", "/bindings?src=x&dstq=a+b&key=k%3B1", nil)
		return answer.([]any)
	}
	left := list()
	equal(t, "the bindings that are left", len(left), 1)
	equal[any](t, "their arguments", left[0].(amqp10.Map).Get("arguments"), object("colour", "red"))
	p.call("DELETE", left[0].(amqp10.Map).Get("location").(string), nil)
	equal(t, "the bindings after their deletion", len(list()), 0)

	// RabbitMQ's Python client sends this order.
	request := slices.Concat(section(value, nil), section(properties, []any{"7", nil, "/queues/s", "GET"}))
	p.manager.requests.post(request, true, nil)
	equal[any](t, "the properties of an answer", p.manager.answers.take(1)[0].sections[properties],
		[]any{nil, nil, nil, "200", nil, "7"})
}

func TestPermissions(t *testing.T) { bubble.Run(t, testPermissions) }

func testPermissions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	admin := connect(t, n)
	own, other := admin.declare("ann.q"), admin.declare("other")
	admin.sender(own).fill(2)
	permit(t, n, "ann", `^(ann\.|amq\.gen)`, `^(ann\.|amq\.(gen|topic))`, `^(ann\.|amq\.(gen|topic))`)
	api(t, n, "PUT", "topic-permissions/%2F/ann", `{"exchange": "amq.topic", "write": "^ann", "read": "^ann"}`)
	topic := func(name string) amqp10.Source { return amqp10.Source{Address: name, Capabilities: topics} }
	durable := topic("ann")
	durable.ExpiryPolicy = "never"
	for name, a := range map[string]amqp10.Attach{
		"sending to a queue":              to(own),
		"sending to a new queue":          to("ann.new"),
		"sending to another's topic":      to("other", "topic"),
		"receiving from a queue":          from(amqp10.Source{Address: other}),
		"receiving from a new queue":      from(amqp10.Source{Address: "new"}),
		"browsing":                        from(amqp10.Source{Address: other, DistributionMode: "copy"}),
		"receiving from another's topic":  from(topic("other")),
		"receiving from an exchange":      from(amqp10.Source{Address: "/exchanges/amq.fanout"}),
		"a dynamic source":                from(amqp10.Source{Dynamic: true}),
		"a durable subscription":          from(durable),
		"resuming a durable subscription": {Role: true},
	} {
		p := connectAs(t, n, "ann", hello("ann"))
		l := p.attach(a)
		equal(t, name, []any{l.answer.Source, l.answer.Target, p.ending()}, []any{"[]", "[]", "detach " + refused})
	}

	p := connectAs(t, n, "ann", hello("ann"))
	relay := func(name string, sections ...[]byte) {
		p.sender("").post(text("", sections...), false, nil)
		equal(t, name, p.ending(), "detach "+refused)
	}
	for _, address := range []string{own, "ann.new", "/topic/other"} {
		relay(address, property(amqp10.To, address))
	}
	cc := section(annotations, object(amqp10.Symbol("x-cc"), []any{"other"}))
	relay("x-cc", cc, property(amqp10.To, "/topic/ann"))
	status, _ := admin.call("GET", "/queues/ann.new", nil)
	equal(t, "the queue of a refused sender", status, "404")
	p.request("DELETE", other, nil)
	equal(t, "a deletion", p.ending(), "end "+refused)

	consumer := connectAs(t, n, "ann", hello("ann")).receiver(own)
	browser := connectAs(t, n, "ann", hello("ann")).attach(from(amqp10.Source{Address: own, DistributionMode: "copy"}))
	equal(t, "before the revocation", bodies(append(consumer.take(1), browser.take(1)...)), []string{"0", "1"})
	sender := connectAs(t, n, "ann", hello("ann")).sender("/topic/ann")
	permit(t, n, "ann", "", "", "")
	sender.request("PUT", "/auth/tokens", []byte("ann"))
	equal(t, "a sender that renews its token", sender.ending(), "detach "+refused)
	equal(t, "the consumer", consumer.ending(), "detach "+refused)
	browser.send(browser.flow(1))
	equal(t, "the browser", browser.ending(), "detach "+refused)
	equal(t, "the queue", bodies(admin.receiver(own).drain()), []string{"0", "1"})
}

const refused = "unauthorized-access"

var topics = amqp10.Symbols{"topic"}

// The requests of one read may have answers that are much larger than the outbox.
func TestLargeAnswers(t *testing.T) { bubble.Run(t, testLargeAnswers) }

func testLargeAnswers(t *testing.T) {
	const requests = 200
	p := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	q := p.declare("q", "padding", strings.Repeat("p", 60_000))
	m := p.manager
	p.send(m.answers.flow(requests))
	var frames []byte
	for range requests {
		transfer := m.requests.transfer()
		transfer.Settled = true
		frames = append(frames, frame(0, amqp10.Encode(transfer), section(properties, []any{"id", nil, q, "GET"}))...)
	}
	p.write(frames)
	for range requests {
		m.answers.receive()
	}
}

func TestLargeRequest(t *testing.T) { bubble.Run(t, testLargeRequest) }

func testLargeRequest(t *testing.T) {
	p := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	p.request("PUT", "/queues/q", object("arguments", object("nulls", make([]any, 1<<20))))
	p.send(&amqp10.End{})
	equal(t, "the link", p.ending(), "detach link:message-size-exceeded")
}
