package perf

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// Sizes of a frame's parts around the payload. Spec: 4.2.3.
const (
	frameHead = 7
	frameTail = 1
	frameEnd  = 0xCE
)

// A subscription is a channel with the consumer of one queue. With Config.OneChannel it has several such consumers.
type subscription struct {
	queue int
	seen  seen

	further   int // consumers on the channel besides the first
	confirmed int // basic.consume-ok that have arrived
	cancelled int // basic.cancel-ok that have arrived

	tag     uint64 // of the message that is being received
	left    int    // missing bytes of its body
	begun   bool   // its first body frame has arrived
	unacked int    // messages since the last acknowledgement
	running bool   // each basic.consume-ok has arrived
	ended   bool   // each basic.cancel-ok has arrived
}

// A scanner parses the frames of a consumer's connection in place, and records the messages. Subscription i uses
// channel i+1, so the channel number identifies the queue.
type scanner struct {
	subs        []subscription
	prefixBytes int  // size of the prefix (number and time) of bodies: 0, 8 or 16 bytes
	ackEvery    int  // 0: automatic acknowledgement
	relayed     bool // the frames come from a relay, so messages begin with basic.publish

	now     int64 // time in nanoseconds, set before each scan
	measure bool  // record latencies

	acks      []byte // basic.ack frames to send; the owner empties it
	delivered int64
	latency   Histogram
}

var errDamaged = errors.New("perf: a frame is damaged")

// scan processes all complete frames at the start of b, and returns their size. A method other than a delivery or the
// start or end of a subscription is an error.
func (s *scanner) scan(b []byte) (used int, err error) {
	for {
		f := b[used:]
		if len(f) < frameHead+frameTail {
			return used, nil
		}
		size := int(binary.BigEndian.Uint32(f[3:]))
		if len(f)-frameHead-frameTail < size {
			return used, nil
		}
		if f[frameHead+size] != frameEnd {
			return used, errDamaged
		}
		used += frameHead + size + frameTail
		kind, ch, payload := f[0], int(f[1])<<8|int(f[2]), f[frameHead:frameHead+size]
		if ch == 0 || ch > len(s.subs) {
			if kind == amqp.FrameHeartbeat {
				continue
			}
			return used, unexpected(kind, payload)
		}
		sub := &s.subs[ch-1]
		switch kind {
		case amqp.FrameMethod:
			if amqp.PeekMethod(payload) != amqp.IDBasicDeliver {
				if err := s.control(sub, payload); err != nil {
					return used, err
				}
				continue
			}
			if len(payload) < 5 || len(payload) < 5+int(payload[4])+8 {
				return used, errDamaged
			}
			sub.tag = binary.BigEndian.Uint64(payload[5+int(payload[4]):])
		case amqp.FrameHeader:
			if len(payload) < 12 {
				return used, errDamaged
			}
			sub.left, sub.begun = int(binary.BigEndian.Uint64(payload[4:])), false
			if sub.left == 0 {
				s.done(sub, ch)
			}
		case amqp.FrameBody:
			if !sub.begun {
				sub.begun = true
				s.readPrefix(sub, payload)
			}
			sub.left -= size
			if sub.left <= 0 {
				s.done(sub, ch)
			}
		}
	}
}

// readPrefix reads the message number and the timestamp at the start of a body.
func (s *scanner) readPrefix(sub *subscription, body []byte) {
	if s.prefixBytes == 0 {
		return
	}
	if len(body) < s.prefixBytes {
		sub.seen.unexpected++
		return
	}
	sub.seen.add(binary.BigEndian.Uint64(body))
	if s.prefixBytes == 16 && s.measure {
		s.latency.Add(s.now - int64(binary.BigEndian.Uint64(body[8:])))
	}
}

// done counts a complete message.
func (s *scanner) done(sub *subscription, ch int) {
	s.delivered++
	if s.ackEvery == 0 {
		return
	}
	sub.unacked++
	if sub.unacked == s.ackEvery {
		s.ack(sub, ch)
	}
}

func (s *scanner) ack(sub *subscription, ch int) {
	s.acks = amqp.AppendAck(s.acks, amqp.ChannelID(ch), sub.tag, true)
	sub.unacked = 0
}

// ackRest acknowledges the remaining messages of each subscription.
func (s *scanner) ackRest() {
	for i := range s.subs {
		if s.subs[i].unacked > 0 {
			s.ack(&s.subs[i], i+1)
		}
	}
}

// control handles the methods that start and end subscriptions, and skips the publishes from a relay.
func (s *scanner) control(sub *subscription, payload []byte) error {
	switch id := amqp.PeekMethod(payload); {
	case id == amqp.IDBasicPublish && s.relayed:
	case id == amqp.IDBasicConsumeOk:
		sub.confirmed++
		sub.running = sub.confirmed > sub.further
	case id == amqp.IDBasicCancelOk:
		sub.cancelled++
		sub.ended = sub.cancelled > sub.further
	default:
		return unexpected(amqp.FrameMethod, payload)
	}
	return nil
}

// started reports whether the broker has confirmed the start of each subscription.
func (s *scanner) started() bool {
	for i := range s.subs {
		if !s.subs[i].running {
			return false
		}
	}
	return true
}

// ended reports whether the broker has confirmed the end of each subscription.
func (s *scanner) ended() bool {
	for i := range s.subs {
		if !s.subs[i].ended {
			return false
		}
	}
	return true
}

// unexpected returns an error for an unexpected frame. If the broker is closing the connection, it contains the reason.
func unexpected(kind byte, payload []byte) error {
	if kind != amqp.FrameMethod {
		return fmt.Errorf("perf: an unexpected frame of type %d", kind)
	}
	m, err := amqp.ParseMethod(payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *amqp.ConnectionClose:
		return fmt.Errorf("the broker closed the connection: %d %s", m.ReplyCode, m.ReplyText)
	case *amqp.ChannelClose:
		return fmt.Errorf("the broker closed the channel: %d %s", m.ReplyCode, m.ReplyText)
	}
	return fmt.Errorf("perf: an unexpected %s", m.ID())
}
