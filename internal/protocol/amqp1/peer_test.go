package amqp1_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// A peer is a client that sends any frame, and checks each frame that it gets. It uses channel 0 unless told otherwise.
type peer struct {
	t       testing.TB
	nc      net.Conn
	in      *bufio.Reader
	channel uint16

	handles   uint32 // given out
	sent      uint32 // deliveries
	transfers uint32 // frames received
	window    uint32 // incoming-window in flows
	manager   *management
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// dial opens a socket.
func dial(t testing.TB, n *warrentest.Node) *peer {
	t.Helper()
	u, err := url.Parse(n.URL())
	must(t, err)
	nc, err := bubble.Dial(t, u.Host)
	must(t, err, nc.SetDeadline(time.Now().Add(wait.Limit)))
	t.Cleanup(func() { nc.Close() })
	return &peer{t: t, nc: nc, in: bufio.NewReader(nc), window: math.MaxInt32}
}

// connect opens a connection as guest, with one session.
func connect(t testing.TB, n *warrentest.Node) *peer { return connectAs(t, n, "guest", hello("test")) }

// hello returns the open of a client with a container id.
func hello(container string) *amqp10.Open {
	return &amqp10.Open{ContainerID: container, MaxFrameSize: math.MaxUint32, ChannelMax: math.MaxUint16}
}

// connectAs is connect for a user whose password is its name.
func connectAs(t testing.TB, n *warrentest.Node, user string, open *amqp10.Open) *peer {
	t.Helper()
	p := dial(t, n)
	equal(t, "the outcome of the login", p.login("PLAIN", "\x00"+user+"\x00"+user), 0)
	p.open(open)
	p.begin()
	return p
}

func (p *peer) write(b []byte) {
	p.t.Helper()
	_, err := p.nc.Write(b)
	must(p.t, err)
}

// header sends a protocol header, and returns the answer.
func (p *peer) header(own string) string {
	p.t.Helper()
	p.write([]byte(own))
	return string(p.read(len(own)))
}

func (p *peer) read(n int) []byte {
	p.t.Helper()
	b := make([]byte, n)
	_, err := io.ReadFull(p.in, b)
	must(p.t, err)
	return b
}

// login returns the code of the outcome.
func (p *peer) login(mechanism amqp10.Symbol, response string) uint8 {
	p.t.Helper()
	equal(p.t, "the header", p.header(amqp10.SASLHeader), amqp10.SASLHeader)
	p.expect(&amqp10.SASLMechanisms{})
	init := amqp10.SASLInit{Mechanism: mechanism, InitialResponse: []byte(response)}
	p.write(amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, &init))
	var outcome amqp10.SASLOutcome
	p.expect(&outcome)
	return outcome.Code
}

func (p *peer) open(own *amqp10.Open) (answer amqp10.Open) {
	p.t.Helper()
	equal(p.t, "the header", p.header(amqp10.ProtocolHeader), amqp10.ProtocolHeader)
	p.send(own)
	p.expect(&answer)
	return answer
}

// begin begins a session on p.channel.
func (p *peer) begin() {
	p.t.Helper()
	p.handles, p.sent, p.transfers, p.manager = 0, 0, 0, nil
	p.send(&amqp10.Begin{IncomingWindow: p.window, OutgoingWindow: math.MaxInt32, HandleMax: math.MaxUint32})
	p.expect(&amqp10.Begin{})
}

// frame returns the frame with a body.
func frame(channel uint16, body ...[]byte) []byte {
	b := append(amqp10.BeginFrame(nil, amqp10.FrameAMQP, channel), slices.Concat(body...)...)
	amqp10.SetFrameSize(b, len(b))
	return b
}

func (p *peer) send(performative amqp10.Composite, payload ...byte) {
	p.t.Helper()
	p.write(frame(p.channel, amqp10.Encode(performative), payload))
}

// next returns the body of the next frame that is not empty.
func (p *peer) next() amqp10.Raw {
	p.t.Helper()
	for {
		size := binary.BigEndian.Uint32(p.read(amqp10.FrameOverhead))
		if body := amqp10.Raw(p.read(int(size) - amqp10.FrameOverhead)); len(body) > 0 {
			if body.Type() == amqp10.TypeTransfer {
				p.transfers++
			}
			return body
		}
	}
}

// expect decodes the next frame, and returns its payload. It skips flows, unless a flow is expected.
func (p *peer) expect(performative amqp10.Composite) (payload []byte) {
	p.t.Helper()
	body := p.next()
	for _, isFlow := performative.(*amqp10.Flow); !isFlow && body.Type() == amqp10.TypeFlow; {
		body = p.next()
	}
	payload, err := performative.Decode(body)
	if err != nil {
		got, _ := amqp10.Decode(body)
		p.t.Fatalf("%v: %v", err, got)
	}
	return payload
}

// ending waits for the next detach, end or close, and returns its name and its condition.
func (p *peer) ending() string {
	p.t.Helper()
	for {
		var detach amqp10.Detach
		var end amqp10.End
		var close amqp10.Close
		switch body := p.next(); body.Type() {
		case amqp10.TypeDetach:
			detach.Decode(body)
			return "detach " + conditionOf(detach.Error)
		case amqp10.TypeEnd:
			end.Decode(body)
			return "end " + conditionOf(end.Error)
		case amqp10.TypeClose:
			close.Decode(body)
			return "close " + conditionOf(close.Error)
		}
	}
}

func conditionOf(raw amqp10.Raw) string {
	var e amqp10.Error
	e.Decode(raw)
	return strings.TrimPrefix(string(e.Condition), "amqp:")
}

// close closes the connection in good order.
func (p *peer) close() {
	p.t.Helper()
	p.send(&amqp10.Close{})
	equal(p.t, "the answer to close", p.ending(), "close ")
}

// A testLink is a link of a peer.
type testLink struct {
	*peer
	handle uint32
	count  uint32 // deliveries received
	answer amqp10.Attach
}

// attach attaches a link, and returns after the broker's attach.
func (p *peer) attach(a amqp10.Attach) *testLink {
	p.t.Helper()
	l := &testLink{peer: p, handle: p.handles}
	p.handles++
	a.Handle = l.handle
	if a.Name == "" {
		a.Name = "link-" + strconv.Itoa(int(l.handle))
	}
	p.send(&a)
	p.expect(&l.answer)
	return l
}

// to returns the attach of a sender.
func to(address string, capabilities ...amqp10.Symbol) amqp10.Attach {
	return amqp10.Attach{
		SndSettleMode: 2, InitialDeliveryCount: amqp10.Some[uint32](0),
		Target: amqp10.Encode(&amqp10.Target{Address: address, Capabilities: capabilities}),
	}
}

// from returns the attach of a receiver that settles.
func from(source amqp10.Source) amqp10.Attach {
	return amqp10.Attach{Role: true, Source: amqp10.Encode(&source)}
}

// The descriptors of filters.
const jmsSelector, noLocal, sqlFilter uint64 = 0x468C00000004, 0x468C00000003, 0x120

// filter returns a filter set with one filter.
func filter(descriptor, v any) amqp10.Map {
	return object(amqp10.Symbol(fmt.Sprint(descriptor)), amqp10.Described{Descriptor: descriptor, Value: v})
}

// sender attaches a sender, and waits for its credit.
func (p *peer) sender(address string, capabilities ...amqp10.Symbol) *testLink {
	p.t.Helper()
	l := p.attach(to(address, capabilities...))
	p.expect(&amqp10.Flow{})
	return l
}

func (p *peer) receiver(address string) *testLink {
	p.t.Helper()
	return p.attach(from(amqp10.Source{Address: address}))
}

func section(descriptor uint64, value any) []byte {
	return amqp10.Append(nil, amqp10.Described{Descriptor: descriptor, Value: value})
}

// The descriptors of sections.
const (
	header, annotations, properties, application, data, value, footer = 0x70, 0x72, 0x73, 0x74, 0x75, 0x77, 0x78
)

// text returns a durable message with a string as its body, and with sections between its header and its body.
func text(body string, sections ...[]byte) []byte {
	return slices.Concat(section(header, []any{true}), slices.Concat(sections...), section(value, body))
}

// property returns a properties section with one field.
func property(p amqp10.Property, v any) []byte {
	return section(properties, append(make([]any, p), v))
}

// transfer returns the first transfer of the link's next delivery.
func (l *testLink) transfer() *amqp10.Transfer {
	l.sent++
	return &amqp10.Transfer{Handle: l.handle, DeliveryID: amqp10.Some(l.sent - 1), DeliveryTag: []byte{0}}
}

// post sends a message without waiting.
func (l *testLink) post(message []byte, settled bool, state amqp10.Raw) {
	l.t.Helper()
	const partMax = 100 << 10
	t := l.transfer()
	t.Settled, t.State = settled, state
	for t.More = true; t.More; {
		n := min(len(message), partMax)
		t.More = n < len(message)
		l.send(t, message[:n]...)
		message = message[n:]
	}
}

// outcome waits for the next disposition, and returns its state and the number of its deliveries.
func (p *peer) outcome() (state amqp10.Raw, deliveries int) {
	p.t.Helper()
	var d amqp10.Disposition
	p.expect(&d)
	return d.State, int(d.Last.Or(d.First)-d.First) + 1
}

// nameOf returns the name of an outcome, with the condition of a rejection.
func nameOf(state amqp10.Raw) string {
	var rejected amqp10.Rejected
	var inTransaction amqp10.TransactionalState
	switch state.Type() {
	case amqp10.TypeAccepted:
		return "accepted"
	case amqp10.TypeReleased:
		return "released"
	case amqp10.TypeTransactionalState:
		inTransaction.Decode(state)
		return nameOf(inTransaction.Outcome)
	}
	rejected.Decode(state)
	return "rejected " + conditionOf(rejected.Error)
}

// publish sends a message, and returns the name of its outcome.
func (l *testLink) publish(message []byte) string {
	l.t.Helper()
	l.post(message, false, nil)
	state, _ := l.outcome()
	return nameOf(state)
}

// fill publishes n messages whose bodies are their numbers, from 0.
func (l *testLink) fill(n int) {
	l.t.Helper()
	for i := range n {
		l.post(text(strconv.Itoa(i)), false, nil)
	}
	for n > 0 {
		state, deliveries := l.outcome()
		equal(l.t, "the outcome", nameOf(state), "accepted")
		n -= deliveries
	}
}

// sessionFlow returns a flow without the state of a link.
func (p *peer) sessionFlow() *amqp10.Flow {
	return &amqp10.Flow{NextIncomingID: amqp10.Some(p.transfers), IncomingWindow: p.window}
}

// flow returns a flow that gives the link credit.
func (l *testLink) flow(credit uint32) *amqp10.Flow {
	f := l.sessionFlow()
	f.Handle, f.DeliveryCount, f.LinkCredit = amqp10.Some(l.handle), amqp10.Some(l.count), amqp10.Some(credit)
	return f
}

// A received is a message that a link has got.
type received struct {
	id       uint32
	encoded  []byte
	sections map[uint64]any
}

func parse(t testing.TB, id uint32, encoded []byte) received {
	t.Helper()
	const wideList = 0xd0
	m := received{id, encoded, map[uint64]any{}}
	for count := uint32(1); count < 16; count++ { // the sections are the elements of a list without its head
		head := binary.BigEndian.AppendUint32([]byte{wideList}, uint32(4+len(encoded)))
		list, err := amqp10.Decode(append(binary.BigEndian.AppendUint32(head, count), encoded...))
		if err == nil {
			for _, s := range list.([]any) {
				m.sections[s.(amqp10.Described).Descriptor.(uint64)] = s.(amqp10.Described).Value
			}
			return m
		}
	}
	t.Fatalf("the message % x is malformed", encoded)
	return m
}

// String returns the body, followed by a * for each failed delivery.
func (m received) String() string {
	failures := m.sections[header].([]any)[4].(uint32)
	if body, ok := m.sections[data].([]byte); ok {
		return string(body) + strings.Repeat("*", int(failures))
	}
	return fmt.Sprint(m.sections[value]) + strings.Repeat("*", int(failures))
}

// receive waits for the next message.
func (l *testLink) receive() received {
	l.t.Helper()
	var t amqp10.Transfer
	encoded := l.expect(&t)
	for t.More {
		encoded = append(encoded, l.expect(&t)...)
	}
	l.count++
	return parse(l.t, t.DeliveryID.Value, encoded)
}

// take gives the link credit for n messages, and waits for them.
func (l *testLink) take(n int) (list []received) {
	l.t.Helper()
	l.send(l.flow(uint32(n)))
	for range n {
		list = append(list, l.receive())
	}
	return list
}

// ask sends a flow, and returns the messages up to the broker's flow for the link. Each must fit in one frame.
func (l *testLink) ask(f *amqp10.Flow) (list []received, answer amqp10.Flow) {
	l.t.Helper()
	l.send(f)
	for {
		body := l.next()
		if _, err := answer.Decode(body); err == nil && answer.Handle == amqp10.Some(l.handle) {
			l.count = answer.DeliveryCount.Value
			return list, answer
		} else if err != nil {
			var t amqp10.Transfer
			encoded, err := t.Decode(body)
			must(l.t, err)
			list = append(list, parse(l.t, t.DeliveryID.Value, encoded))
		}
	}
}

// drain returns all messages that are available.
func (l *testLink) drain() []received {
	l.t.Helper()
	f := l.flow(1 << 20)
	f.Drain = true
	list, answer := l.ask(f)
	equal(l.t, "the answer to a drain", []any{answer.Drain, answer.LinkCredit.Value, answer.DeliveryCount.Value},
		[]any{true, 0, f.DeliveryCount.Value + 1<<20})
	return list
}

// pause takes the link's credit away, and returns the messages that were in transit and the number of those available.
func (l *testLink) pause() (list []received, available uint32) {
	l.t.Helper()
	f := l.flow(0)
	f.Echo = true
	list, answer := l.ask(f)
	return list, answer.Available.Value
}

// settle settles the messages from the first to the last of a list.
func (p *peer) settle(state amqp10.Composite, list ...received) {
	p.t.Helper()
	p.send(&amqp10.Disposition{
		Role: true, First: list[0].id, Last: amqp10.Some(list[len(list)-1].id), Settled: true,
		State: amqp10.Encode(state),
	})
}

// detach detaches the link, and returns the answer as ending does.
func (l *testLink) detach(closed bool) string {
	l.t.Helper()
	l.send(&amqp10.Detach{Handle: l.handle, Closed: closed})
	return l.ending()
}

type management struct{ requests, answers *testLink }

// request sends a request to the management node.
func (p *peer) request(method, path string, body any) {
	p.t.Helper()
	if p.manager == nil {
		p.manager = &management{p.sender("/management"), p.receiver("/management")}
	}
	p.manager.requests.post(slices.Concat(section(properties, []any{"id", nil, path, method}), section(value, body)),
		true, nil)
}

// call returns the status and the body of the answer to a request.
func (p *peer) call(method, path string, body any) (status string, answer any) {
	p.t.Helper()
	p.request(method, path, body)
	m := p.manager.answers.take(1)[0]
	return m.sections[properties].([]any)[amqp10.Subject].(string), m.sections[value]
}

// object returns a map of keys and values, which are given in turn.
func object(entries ...any) (m amqp10.Map) {
	for pair := range slices.Chunk(entries, 2) {
		m = append(m, amqp10.Entry{Key: pair[0], Value: pair[1]})
	}
	return m
}

// declare declares a durable queue with arguments, and returns its address.
func (p *peer) declare(name string, arguments ...any) string {
	p.t.Helper()
	if status, answer := p.call("PUT", "/queues/"+name, object("arguments", object(arguments...))); status != "201" {
		p.t.Fatalf("declaring %s: %s %v", name, status, answer)
	}
	return "/queues/" + name
}

// describe returns a field of the management node's description of a queue.
func (p *peer) describe(address, field string) any {
	p.t.Helper()
	status, answer := p.call("GET", address, nil)
	equal(p.t, "the status of "+address, status, "200")
	return answer.(amqp10.Map).Get(field)
}

// api calls the management API, and requires a success.
func api(t testing.TB, n *warrentest.Node, method, path, body string) {
	t.Helper()
	r, err := http.NewRequest(method, n.ManagementURL()+"/api/"+path, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := bubble.HTTP(t).Do(r)
	must(t, err)
	defer response.Body.Close()
	if answer, _ := io.ReadAll(response.Body); response.StatusCode >= 300 {
		t.Fatalf("%s %s: %s %s", method, path, response.Status, bytes.TrimSpace(answer))
	}
}

// permit creates a user whose password is its name, or changes its permissions.
func permit(t testing.TB, n *warrentest.Node, user, configure, write, read string) {
	t.Helper()
	api(t, n, "PUT", "users/"+user, fmt.Sprintf(`{"password": %q, "tags": ""}`, user))
	api(t, n, "PUT", "permissions/%2F/"+user,
		fmt.Sprintf(`{"configure": %q, "write": %q, "read": %q}`, configure, write, read))
}

// numbers returns the bodies of fill from first up to end.
func numbers(first, end int) (list []string) {
	for i := first; i < end; i++ {
		list = append(list, strconv.Itoa(i))
	}
	return list
}

func bodies(list []received) (texts []string) {
	for _, m := range list {
		texts = append(texts, m.String())
	}
	return texts
}
