package greedy

import (
	"encoding/binary"
	"io"
	"math"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// A peer speaks AMQP 1.0. Its methods collect frames for the session that it has begun last.
type peer struct {
	*socket
	sessions   uint16
	window     uint32 // incoming-window of the session
	handles    uint32 // that the session has used
	deliveries uint32 // that the session has sent
	refused    bool   // the node has detached a link with an error, or has rejected a message
}

// The sizes of the node's defaults.
const (
	sessionsMax = 2048
	linksMax    = 1024
)

// connect10 opens a connection with one session.
func (t *tenant) connect10(container string, capabilities ...amqp10.Symbol) *peer {
	p := &peer{socket: t.dial(t.amqp)}
	login := amqp10.SASLInit{Mechanism: "PLAIN", InitialResponse: []byte("\x00tenant\x00tenant")}
	p.out = append(amqp10.AppendFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, &login), amqp10.ProtocolHeader...)
	p.out = amqp10.AppendFrame(p.out, amqp10.FrameAMQP, 0, &amqp10.Open{
		ContainerID: container, Hostname: "vhost:tenant", MaxFrameSize: frameMax, DesiredCapabilities: capabilities,
	})
	p.begin(math.MaxInt32)
	return p
}

func (p *peer) send(performative amqp10.Composite) {
	p.out = amqp10.AppendFrame(p.out, amqp10.FrameAMQP, p.sessions-1, performative)
}

func (p *peer) begin(window uint32) {
	p.sessions, p.window, p.handles, p.deliveries = p.sessions+1, window, 0, 0
	p.send(&amqp10.Begin{IncomingWindow: window, OutgoingWindow: math.MaxInt32, HandleMax: math.MaxUint32})
}

// sync waits until the node has handled the earlier frames. It returns false after a refusal. A refusal of the
// connection closes it.
func (p *peer) sync() (ok bool) {
	p.send(&amqp10.Flow{IncomingWindow: p.window, Echo: true})
	p.refused = false
	for p.flush(); !p.failed; {
		head := p.read(amqp10.FrameOverhead)
		if p.failed || strings.HasPrefix(string(head), "AMQP") {
			continue
		}
		body := p.read(binary.BigEndian.Uint32(head) - amqp10.FrameOverhead)
		switch amqp10.Raw(body).Type() {
		case amqp10.TypeFlow:
			var f amqp10.Flow
			f.Decode(body)
			if !f.Handle.Set {
				return !p.refused
			}
		case amqp10.TypeDetach, amqp10.TypeDisposition:
			p.refused = p.refused || strings.Contains(string(body), "amqp:")
		case amqp10.TypeEnd:
			return false
		case amqp10.TypeClose:
			p.check(io.EOF)
		}
	}
	return false
}

// sender attaches a link on which the tenant sends, and returns its handle.
func (p *peer) sender(target amqp10.Composite) (handle uint32) {
	p.handles++
	p.send(&amqp10.Attach{
		Name: "link", Handle: p.handles - 1, SndSettleMode: 2, Target: amqp10.Encode(target),
		InitialDeliveryCount: amqp10.Some[uint32](0),
	})
	return p.handles - 1
}

// receiver attaches a link on which the tenant receives, and returns its handle.
func (p *peer) receiver(name string, source amqp10.Source) (handle uint32) {
	p.handles++
	p.send(&amqp10.Attach{Name: name, Handle: p.handles - 1, Role: true, Source: amqp10.Encode(&source)})
	return p.handles - 1
}

func (p *peer) grant(handle, credit uint32) {
	p.send(&amqp10.Flow{IncomingWindow: p.window, Handle: amqp10.Some(handle), LinkCredit: amqp10.Some(credit)})
}

// transfer collects the frames of a message. With first.More the message stays incomplete.
func (p *peer) transfer(first amqp10.Transfer, message []byte) {
	first.DeliveryID, first.DeliveryTag = amqp10.Some(p.deliveries), []byte{0}
	p.deliveries++
	for len(message) > 0 {
		frame, at, n := first, len(p.out), min(len(message), frameMax/2)
		frame.More = first.More || n < len(message)
		p.send(&frame)
		p.out, message = append(p.out, message[:n]...), message[n:]
		amqp10.SetFrameSize(p.out[at:], len(p.out)-at)
	}
}

// The descriptors of sections.
const annotationsSection, propertiesSection, valueSection uint64 = 0x72, 0x73, 0x77

func section(descriptor uint64, v any) []byte {
	return amqp10.Append(nil, amqp10.Described{Descriptor: descriptor, Value: v})
}

// addressed returns a message with the properties to and subject.
func addressed(to, subject string) []byte {
	return section(propertiesSection, []any{nil, nil, to, subject})
}

// onSessions begins session after session, on as many connections as it takes, and calls use for each.
func (t *tenant) onSessions(use func(*peer)) {
	t.repeat(func() bool {
		for p := t.connect10(t.name()); p.sessions < sessionsMax; p.begin(math.MaxInt32) {
			use(p)
			if !p.sync() {
				return false
			}
		}
		return true
	})
}

// onPeers opens a number of connections while there is room, and then calls use for each in turn.
func (t *tenant) onPeers(n int, prepare, use func(*peer)) {
	peers := make([]*peer, n)
	for i := range peers {
		peers[i] = t.connect10(t.name())
		prepare(peers[i])
		peers[i].sync()
	}
	t.repeat(func() bool {
		for _, p := range peers {
			use(p)
			p.sync()
		}
		return false
	})
}

var amqp10Cases = []greedyCase{
	{"sessions", "", func(t *tenant) {
		t.onSessions(func(p *peer) { // an empty session must not keep the room for what it once had
			for range linksMax {
				p.sender(&amqp10.Target{})
			}
			for handle := range uint32(linksMax - 1) {
				p.send(&amqp10.Detach{Handle: handle, Closed: true})
			}
		})
	}},
	{"links", connections, func(t *tenant) {
		t.queue(nil, 0, 0)
		t.onSessions(func(p *peer) {
			for range 100 {
				p.sender(&amqp10.Target{Address: "/queues/q"})
				p.grant(p.receiver(t.name(), amqp10.Source{Address: "/queues/q"}), 1)
			}
		})
	}},
	{"refused links", "", func(t *tenant) {
		t.repeat(func() bool {
			p := t.connect10(t.name())
			for range 20 {
				for range linksMax {
					p.sender(&amqp10.Target{Address: "/queues/missing"})
				}
				p.sync()
				p.begin(1)
			}
			return false
		})
	}},
	{"transactions of AMQP 1.0", connections, func(t *tenant) {
		declare := section(valueSection, amqp10.Encode(&amqp10.Declare{}))
		invalid := addressed("/"+strings.Repeat("a", 32<<10), "") // the transaction remembers the refusal
		t.repeat(func() bool {
			p := t.connect10(t.name())
			coordinator, anonymous := p.sender(&amqp10.Coordinator{}), p.sender(&amqp10.Target{})
			for id := uint64(1); id <= 1000; id++ {
				p.transfer(amqp10.Transfer{Handle: coordinator}, declare)
				if id%4 == 0 {
					state := amqp10.Encode(&amqp10.TransactionalState{TxnID: binary.BigEndian.AppendUint64(nil, id)})
					p.transfer(amqp10.Transfer{Handle: anonymous, State: state}, invalid)
					p.sync()
				}
			}
			return !p.failed
		})
	}},
	{"browsers", "", func(t *tenant) {
		t.queue(nil, 1000, 1<<10)
		t.repeat(func() bool {
			p := t.connect10(t.name())
			for range 64 {
				text := "a = '" + t.name() + "'" + strings.Repeat(" OR a = 1", 2000)
				filter := amqp10.Described{Descriptor: uint64(0x468C00000004), Value: text}
				p.grant(p.receiver(t.name(), amqp10.Source{
					Address: "/queues/q", DistributionMode: "copy",
					Filter: amqp10.Map{{Key: amqp10.Symbol("jms-selector"), Value: filter}},
				}), 1)
			}
			return p.sync()
		})
	}},
	{"interleaved messages", "", func(t *tenant) {
		part := make([]byte, 256<<10)
		t.repeat(func() bool {
			p := t.connect10(t.name())
			for range 32 {
				p.transfer(amqp10.Transfer{Handle: p.sender(&amqp10.Target{}), More: true}, part)
			}
			p.discard()
			p.flush()
			return false
		})
	}},
	{"answers of the management node", connections, func(t *tenant) {
		request := addressed("/"+strings.Repeat("a", 512<<10), "GET") // the answer repeats the path
		t.onPeers(1000, func(p *peer) {
			p.receiver("link", amqp10.Source{Address: "/management"})
			p.sender(&amqp10.Target{Address: "/management"})
		}, func(p *peer) {
			p.transfer(amqp10.Transfer{Handle: 1}, request)
			p.flush()
			p.out = nil
		})
	}},
	{"frames behind a closed window", buffers, func(t *tenant) {
		t.queue(streamArgs, 4, 2<<20)
		first := amqp10.Described{Descriptor: amqp10.Symbol("rabbitmq:stream-offset-spec"), Value: "first"}
		t.onPeers(500, func(p *peer) {
			p.begin(1)
			filter := amqp10.Map{{Key: first.Descriptor, Value: first}}
			p.receiver("link", amqp10.Source{Address: "/queues/q", Filter: filter})
		}, func(p *peer) { p.grant(0, 4) })
	}},
	{"client ids", "", func(t *tenant) {
		t.repeat(func() bool { return t.connect10(t.name(), "sole-connection-for-container").sync() })
	}},
	{"durable subscriptions", "", func(t *tenant) {
		t.onSessions(func(p *peer) {
			for range 100 {
				source := amqp10.Source{Address: "news", ExpiryPolicy: "never", Capabilities: amqp10.Symbols{"topic"}}
				p.send(&amqp10.Detach{Handle: p.receiver(t.name(), source)})
			}
		})
	}},
	{"scheduled messages", "", func(t *tenant) {
		t.queue(nil, 0, 0)
		due := amqp10.Entry{Key: amqp10.Symbol("x-opt-delivery-time"), Value: time.Now().UnixMilli() + day}
		message := append(section(annotationsSection, amqp10.Map{due}), section(valueSection, "")...)
		t.repeat(func() bool {
			p := t.connect10(t.name())
			defer p.check(io.EOF)
			for handle := p.sender(&amqp10.Target{Address: "/queues/q"}); p.sync(); {
				for range 1000 {
					p.transfer(amqp10.Transfer{Handle: handle}, message)
				}
			}
			return false
		})
	}},
}
