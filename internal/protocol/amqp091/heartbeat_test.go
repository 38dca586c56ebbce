package amqp091

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// The server sends heartbeats on an idle connection and disconnects a silent client. A client that answers stays
// connected.
func TestHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startWithoutPort(t, nil)
		silent, live := h.pipe(2), h.pipe(2)
		beats := 0
		for {
			f, err := silent.tryFrame()
			if err != nil {
				break // disconnected
			}
			if f.Type != amqp.FrameHeartbeat {
				t.Fatalf("got a frame of type %d", f.Type)
			}
			beats++
			live.out = amqp.AppendHeartbeat(live.out)
			live.flush()
		}
		if beats < 2 {
			t.Errorf("%d heartbeats before the end", beats)
		}
		live.open(1) // it is still there
	})
}

// A client is disconnected between two and three heartbeat intervals after its last input, whenever that was.
func TestSilentClientIsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startWithoutPort(t, nil)
		for _, beat := range []time.Duration{1, 2, 10} {
			for late := time.Duration(0); late < transport.SweepEvery; late += transport.SweepEvery / 8 {
				r := h.pipe(uint16(beat))
				time.Sleep(beat*time.Second/2 + late)
				r.out = amqp.AppendHeartbeat(r.out)
				must(t, r.tryFlush())
				last := time.Now()
				for err := error(nil); err == nil; {
					_, err = r.tryFrame()
				}
				if d := time.Since(last); d < 2*beat*time.Second || d > 3*beat*time.Second {
					t.Errorf("heartbeat of %d s, last word %v after a sweep: cut after %v", beat, late, d)
				}
			}
		}
	})
}

// pipe connects in-process, so that synctest's clock applies. The heartbeat is in seconds.
func (h *host) pipe(heartbeat uint16) *raw {
	h.t.Helper()
	user, err := h.users.Login("PLAIN", []byte("\x00guest\x00guest"), auth.Peer{Addr: netip.MustParseAddr("127.0.0.1")})
	must(h.t, err)
	ours, theirs := net.Pipe()
	h.transport.ServeInProcess(theirs, &protocol.LocalClient{Protocol: h.server, User: user})
	r, err := shakeHands(ours, amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096, Heartbeat: heartbeat})
	must(h.t, err)
	r.t = h.t
	h.t.Cleanup(func() { ours.Close() })
	return r
}

// While the server does not read from a client because its outbox is full, the client does not count as silent. It
// continues once it has read its output.
func TestHeartbeatsWhileNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startWithoutPort(t, func(o *options) { o.OutboxMax = 4096 })
		r := h.pipe(1)
		r.open(1)
		r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
		r.publish(1, "", "q", false, strings.Repeat("x", 4000))
		r.publish(1, "", "q", false, strings.Repeat("x", 4000))
		r.publish(1, "", "q", false, strings.Repeat("x", 4000))
		for range 3 {
			r.send(1, &amqp.BasicGet{Queue: "q", NoAck: true})
		}
		r.flush()
		time.Sleep(10 * time.Second)
		for range 3 {
			r.until(1, &amqp.BasicGetOk{})
			r.frame() // the header
			r.frame() // and the body: a pipe holds nothing
		}
		r.call(1, &amqp.QueueDelete{Queue: "q"}, &amqp.QueueDeleteOk{})
	})
}
