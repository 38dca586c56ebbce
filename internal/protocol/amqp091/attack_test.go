package amqp091

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// An attack is a hostile client behaviour. It owns c and rnd.
type attack struct {
	name  string
	times int
	do    func(rnd *rand.Rand, c *net.TCPConn)
}

// session is the output of a well-behaved client, from its first byte to a publish.
func session() []byte {
	r := raw{out: []byte(amqp.ProtocolHeader)}
	r.send(0, &amqp.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
	r.send(0, &amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072})
	r.send(0, &amqp.ConnectionOpen{VirtualHost: "/"})
	r.send(1, &amqp.ChannelOpen{})
	r.send(1, &amqp.QueueDeclare{Exclusive: true})
	r.send(1, &amqp.ConfirmSelect{})
	r.send(1, &amqp.BasicConsume{})
	r.publish(1, "amq.topic", "key", true, "body")
	return r.out
}

// opened is the part of session that opens the connection.
var opened = func() []byte {
	s := session()
	at := bytes.Index(s, amqp.AppendMethod(nil, 1, &amqp.ChannelOpen{}))
	return s[:at:at]
}()

func attacks() []attack {
	whole := session()
	// answer reads for a moment, so that the attack is not cut off by its own end.
	answer := func(c *net.TCPConn) {
		c.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		io.Copy(io.Discard, c)
	}
	frame := func(kind byte, size uint32, payload int) []byte {
		header := []byte{kind, 0, 1, byte(size >> 24), byte(size >> 16), byte(size >> 8), byte(size)}
		return append(header, make([]byte, payload)...)
	}
	return []attack{
		{"opened and dropped", 10_000, func(rnd *rand.Rand, c *net.TCPConn) {
			if rnd.IntN(2) == 0 {
				c.Write([]byte(amqp.ProtocolHeader)[:rnd.IntN(9)])
			}
		}},
		{"random bytes", 150, func(rnd *rand.Rand, c *net.TCPConn) {
			c.Write(noise(rnd, 1+rnd.IntN(5000)))
			answer(c)
		}},
		{"random bytes in an open connection", 150, func(rnd *rand.Rand, c *net.TCPConn) {
			c.Write(append(opened, noise(rnd, 1+rnd.IntN(5000))...))
			answer(c)
		}},
		{"cut frames", 300, func(rnd *rand.Rand, c *net.TCPConn) {
			c.Write(whole[:rnd.IntN(len(whole))])
			if rnd.IntN(2) == 0 {
				answer(c)
			}
		}},
		{"flipped bits", 300, func(rnd *rand.Rand, c *net.TCPConn) {
			b := bytes.Clone(whole)
			for range 1 + rnd.IntN(3) {
				b[8+rnd.IntN(len(b)-8)] ^= 1 << rnd.IntN(8)
			}
			c.Write(b)
			answer(c)
		}},
		{"wrong ends", 100, func(_ *rand.Rand, c *net.TCPConn) {
			b := amqp.AppendMethod(bytes.Clone(opened), 1, &amqp.ChannelOpen{})
			b[len(b)-1] = 0
			c.Write(b)
			answer(c)
		}},
		{"wrong states", 200, func(rnd *rand.Rand, c *net.TCPConn) {
			frames := [][]byte{
				amqp.AppendMethod(nil, 0, &amqp.ConnectionOpen{VirtualHost: "/"}),
				amqp.AppendMethod(nil, 0, &amqp.ConnectionTuneOk{}),
				amqp.AppendMethod(nil, 1, &amqp.ChannelOpen{}),
				amqp.AppendMethod(nil, 1, &amqp.ChannelClose{}),
				amqp.AppendMethod(nil, 1, &amqp.ChannelCloseOk{}),
				amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"}),
				amqp.AppendMethod(nil, 1, &amqp.BasicAck{DeliveryTag: 1, Multiple: true}),
				amqp.AppendMethod(nil, 1, &amqp.TxCommit{}),
				amqp.AppendMethod(nil, 1, &amqp.BasicDeliver{}),
				amqp.AppendFrame(nil, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &amqp.Properties{}, 10)),
				amqp.AppendFrame(nil, amqp.FrameBody, 1, []byte("0123456789")),
				amqp.AppendFrame(nil, amqp.FrameHeartbeat, 1, nil),
				amqp.AppendFrame(nil, 77, 0, nil),
			}
			b := bytes.Clone(whole[:8])
			if rnd.IntN(3) > 0 {
				b = bytes.Clone(opened)
			}
			for range 20 {
				b = append(b, frames[rnd.IntN(len(frames))]...)
			}
			c.Write(b)
			answer(c)
		}},
		{"oversize", 100, func(rnd *rand.Rand, c *net.TCPConn) {
			switch rnd.IntN(5) {
			case 0: // a frame, before the login
				c.Write(append([]byte(amqp.ProtocolHeader), frame(amqp.FrameMethod, 1<<31, 1000)...))
			case 1: // a frame, after it
				c.Write(append(bytes.Clone(opened), frame(amqp.FrameBody, 1<<32-1, 1000)...))
			case 2: // a body that is announced
				b := amqp.AppendMethod(bytes.Clone(opened), 1, &amqp.ChannelOpen{})
				b = amqp.AppendMethod(b, 1, &amqp.BasicPublish{RoutingKey: "q"})
				c.Write(amqp.AppendFrame(b, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &amqp.Properties{}, 1<<63)))
			case 3: // tables in tables
				deep := amqp.Table{}
				for range 500 {
					deep = amqp.Table{{Name: "t", Value: deep}}
				}
				b := amqp.AppendMethod(bytes.Clone(opened), 1, &amqp.ChannelOpen{})
				c.Write(amqp.AppendMethod(b, 1, &amqp.QueueDeclare{Arguments: deep}))
			case 4: // as many channels as there are numbers
				b := bytes.Clone(opened)
				for ch := range 65535 {
					b = amqp.AppendMethod(b, amqp.ChannelID(ch+1), &amqp.ChannelOpen{})
				}
				c.Write(b)
			}
			answer(c)
		}},
		{"slow handshake", 100, func(rnd *rand.Rand, c *net.TCPConn) {
			for i := range opened { // until the server disconnects
				if _, err := c.Write(opened[i : i+1]); err != nil {
					return
				}
				c.SetReadDeadline(time.Now().Add(time.Duration(1+rnd.IntN(100)) * time.Millisecond))
				if _, err := io.Copy(io.Discard, c); err == nil {
					return
				}
			}
		}},
	}
}

func noise(rnd *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rnd.Uint32())
	}
	return b
}

// During all attacks the server answers new clients, usually within a second, and afterwards no goroutine or memory has
// leaked.
//
// This is the only test that asserts a duration, because the guarantee is that other clients do not have to wait. It
// checks the median, because a busy machine may stall for a moment. The limit is scaled up for the race detector, which
// is many times slower.
func TestAttacks(t *testing.T) {
	limit, handshake := time.Second, 3*time.Second
	if raceEnabled || testing.CoverMode() != "" {
		limit, handshake = 10*limit, 5*handshake
	}
	h := start(t, func(o *options) { o.HandshakeTimeout = handshake })
	if err := probe(h); err != nil { // also triggers one-time initialisation
		t.Fatal(err)
	}
	wait.Until(t, "the first prober is gone", func() bool { return h.transport.Connections() == 0 })
	goroutines, heap := runtime.NumGoroutine(), heapBytes()

	var attackers sync.WaitGroup
	for i, a := range attacks() {
		const at = 4 // attackers at a time
		for k := range at {
			attackers.Go(func() {
				rnd := rand.New(rand.NewPCG(uint64(i), uint64(k)))
				times := long.Rounds(a.times / at)
				if a.name == "slow handshake" { // all at a time
					var slow sync.WaitGroup
					for range times {
						rnd := rand.New(rand.NewPCG(rnd.Uint64(), 0))
						slow.Go(func() { strike(t, h, a, rnd) })
					}
					slow.Wait()
					return
				}
				for range times {
					strike(t, h, a, rnd)
				}
			})
		}
	}
	over := make(chan struct{})
	go func() {
		attackers.Wait()
		close(over)
	}()
	var took []time.Duration
	for attacked := true; attacked; {
		select {
		case <-over:
			attacked = false
		default:
		}
		began := time.Now()
		if err := probe(h); err != nil {
			t.Fatalf("during the attacks: %v", err)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	median := took[len(took)/2]
	if median > limit {
		t.Errorf("half of the clients had to wait for longer than %v", median)
	}
	t.Logf("%d clients were served during the attacks, half of them in %v, the slowest in %v",
		len(took), median, took[len(took)-1])
	wait.Until(t, "all attackers' connections are gone", func() bool { return h.transport.Connections() == 0 })
	if !leak.Settles(goroutines) {
		t.Errorf("%d goroutines run, before the attacks it were %d", runtime.NumGoroutine(), goroutines)
	}
	if now := heapBytes(); now > heap+4<<20 {
		t.Errorf("the heap has %d KiB, before the attacks it were %d", now>>10, heap>>10)
	}
}

// strike connects and attacks once. Half of the attackers leave with a reset.
func strike(t *testing.T, h *host, a attack, rnd *rand.Rand) {
	nc, err := net.Dial("tcp", h.addr)
	if err != nil {
		t.Errorf("%s: %v", a.name, err)
		return
	}
	c := nc.(*net.TCPConn)
	c.SetWriteDeadline(time.Now().Add(testTimeout))
	a.do(rnd, c)
	if a.name == "opened and dropped" || rnd.IntN(2) == 0 {
		c.SetLinger(0) // this also spares the machine's ports
	}
	c.Close()
}

// probe is a normal client: it connects, publishes a message and gets it.
func probe(h *host) error {
	conn, err := client.Dial("amqp://guest:guest@" + h.addr + "/")
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return err
	}
	if err := ch.Publish("", q.Name, false, false, client.Publishing{Body: []byte("m")}); err != nil {
		return err
	}
	d, ok, err := ch.Get(q.Name, true)
	if err != nil || !ok || string(d.Body) != "m" {
		return fmt.Errorf("got %v %q, %v", ok, d.Body, err)
	}
	return nil
}

// heapBytes returns the size of the reachable heap, with pools emptied.
func heapBytes() uint64 {
	for range 3 { // a pool releases its contents only at the second collection
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
