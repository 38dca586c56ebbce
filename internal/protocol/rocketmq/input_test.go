package rocketmq_test

import (
	"encoding/json"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// framed returns a frame without a body.
func framed(format byte, header string) []byte {
	prefix := be.AppendUint32(be.AppendUint32(nil, uint32(4+len(header))), uint32(format)<<24|uint32(len(header)))
	return append(prefix, header...)
}

// binaryRoute asks for the route of t, with the opaque 7.
const binaryRoute = "\x00\x69\x00\x01\x9d\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\x00\x00\x00\x0c\x00\x05topic\x00\x00\x00\x01t"

func TestHeaders(t *testing.T) { bubble.Run(t, testHeaders) }

func testHeaders(t *testing.T) {
	n := start(t, 1).Node(0)
	c := dial(t, n)
	c.store("t", "kept")
	for _, frame := range [][]byte{
		framed(1, binaryRoute),
		framed(0, ` {"extFields":{"topic":"\u0074", "queueId":0, "x":null}, "new":[{}], "opaque":7, "code":30}`+"\n"),
	} {
		c.Write(frame)
		equal(t, "the answer", c.answer(7).Code, 0)
	}
	for _, frame := range [][]byte{
		framed(2, "{}"), framed(0, ""), framed(0, "[]"), framed(0, `{"code": "x"}`), framed(0, `{"extFields": {"a"`),
		framed(0, `{"extFields": {`+strings.Repeat(`"a": "b",`, 64)+`"a": "b"}}`),
		framed(1, binaryRoute[:len(binaryRoute)-1]), framed(1, "short"),
		[]byte("\x00\x00\x00\x00\x00\x00\x00\x00"), []byte("\x00\x00\x00\x05\x00\x00\x00\x02"),
		[]byte("\x01\x00\x00\x00\x00\x00\x00\x02"), []byte("\x00\x10\x00\x00\x00\x08\x00\x00"),
		[]byte("AMQP\x00\x00\x09\x01"),
	} {
		bad := dial(t, n)
		bad.do(rmq.Route("t"))
		bad.Write(frame)
		bad.closed()
	}
	c.expect(rmq.Command{Code: 34, Body: []byte(`{"clientID": 1}`)}, 29, "malformed")
	c.expect(rmq.Join(strings.Repeat("c", 256), "g"), 29, "client id")
	c.expect(rmq.Join("c", "a group"), 29, "characters")
	equal(t, "the messages", c.read("g", "t"), list("kept"))

	grpc := dial(t, n)
	io.WriteString(grpc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	if text, _ := io.ReadAll(grpc); !strings.Contains(string(text), "not gRPC") {
		t.Fatalf("a client of HTTP/2 gets %q", text)
	}
}

func TestManyRequestsAtOnce(t *testing.T) { bubble.Run(t, testManyRequestsAtOnce) }

// The reader pauses while its lanes are full, and goes on with the requests that it has read already.
func testManyRequestsAtOnce(t *testing.T) {
	const requests = 5000
	c := dial(t, start(t, 1).Node(0))
	c.store("t", "m")
	var frames []byte
	for i := range requests {
		r := []rmq.Command{rmq.Pull("g", "t", 0, 0, 0), rmq.Commit("g", "t", 0, 1)}[i%2]
		r.Opaque = -1
		frames = append(frames, r.Frame()...)
	}
	go c.Write(frames) // ends when the broker has read them
	for range requests {
		equal(t, "the answer", c.answer(-1).Code, 0)
	}
}

// unlogged keeps the broker's log out of a fuzz target, where testing.F may not log.
type unlogged struct{ *testing.F }

func (unlogged) Logf(string, ...any) {}

// FuzzRequest sends one frame to a running broker.
func FuzzRequest(f *testing.F) {
	n := warrentest.Start(unlogged{f}).Node(0)
	c := dial(f, n)
	c.store("t", "a", "b")
	m := c.next("g", "t", 0)
	for _, r := range []rmq.Command{
		rmq.Route("t"), rmq.CreateTopic("t", 4), rmq.Send("t", 1, "m", rmq.Fields{"KEYS": "k", "TIMER_DELAY_MS": "1"}),
		sendBatch("t", batchOf("a", "b;TAGS\x01x")),
		rmq.Send("t", 1, "x\x9c\x03\x00\x00\x00\x00\x01", nil).With("f", 1),
		rmq.Prepare("t", 1, "m", "p", "id"), rmq.EndTransaction("id", true), rmq.SendBack("g", m, 1),
		rmq.Pull("g", "t", 0, 0, time.Second).With("expressionType", "SQL92").With("subscription", "a > 1"),
		rmq.QueryOffset("g", "t", 0), rmq.Commit("g", "t", 0, 1), rmq.ListMembers("g"), rmq.Leave("c", "g"),
		rmq.Join("c", "g", rmq.Subscription{Topic: "t", Expression: "a || b"}), rmq.JoinAsProducer("c", "p"),
		rmq.Lock("c", "g", "t", 0), rmq.Unlock("c", "g", "t", 0),
		rmq.Reply(rmq.Message{Properties: rmq.Fields{"REPLY_TO_CLIENT": "q"}}, "m"),
	} {
		frame := r.Frame()
		f.Add(byte(0), string(frame[8:len(frame)-len(r.Body)]), r.Body)
	}
	f.Add(byte(1), binaryRoute, []byte{})
	f.Fuzz(func(t *testing.T, format byte, header string, body []byte) {
		frame := append(framed(format&1, header), body...)
		be.PutUint32(frame, uint32(len(frame)-4))
		c := dial(t, n)
		c.Write(frame) // an error means that the broker has disconnected
		c.Conn.Conn.(*net.TCPConn).CloseWrite()
		_, err := c.Await(func(rmq.Command) bool { return false })
		if e, ok := err.(net.Error); ok && e.Timeout() {
			t.Fatal("the broker keeps a connection whose client is gone")
		}
		if _, malformed := err.(*json.SyntaxError); malformed {
			t.Fatal(err)
		}
	})
}

// Clients that ask for a large message again and again, and never read, get only their user's budget.
func TestUnreadPulls(t *testing.T) {
	const settings = "vm_memory_high_watermark.absolute = 4GB\nwarren.budget.buffers = 0.01"
	n := warrentest.Start(t, warrentest.Settings(settings)).Node(0)
	c := dial(t, n)
	c.store("t", strings.Repeat("m", 4<<20))
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // for the pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc >> 20)
	}
	before, greedy := heap(), dialAs(t, n, "greedy", ".*")
	for range 10 {
		one := dial(t, n)
		one.Key, one.Secret = greedy.Key, greedy.Secret
		for range 16 {
			one.Ask(rmq.Pull("g", "t", 0, 0, 0))
		}
	}
	wait.Until(t, "the user's pulls are refused", func() bool {
		return greedy.answer(greedy.Ask(rmq.Pull("g", "t", 0, 0, 0))).Code == 14
	})
	if grown := heap() - before; grown > 100+16*runtime.GOMAXPROCS(0) {
		t.Errorf("the heap has grown by %d MiB", grown)
	}
	equal(t, "another user's message", len(c.next("g", "t", 0).Body), 4<<20)
}
