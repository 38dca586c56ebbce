package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
)

// A simDevice is an MQTT client with a persistent session, together with its node. It reuses few packet ids.
type simDevice struct {
	name string
	link *simLink   // nil while it is not connected
	old  []*simLink // their requests may still arrive

	sent   []string    // all its messages, in order
	window []*inFlight // in order
}

type inFlight struct {
	id       int
	body     string
	received bool // the device has had a PUBREC
	done     bool // and a PUBCOMP
	asked    bool // the present connection has the request for the next step
}

// A simLink is a connection. Its requests wait in transit until the simulation lets them arrive.
type simLink struct {
	*qos2Connection
	transit []simRequest

	mu               sync.Mutex // guards the fields below
	attached, failed bool
	answers          []func()
}

type simRequest struct {
	link      *simLink
	m         *amqp.Message
	confirmed func()
}

// Refused takes the repeated release of an id for a success, as a client does.
func (q *simRequest) Refused(_ uint64, why queue.Refusal) { q.Confirmed(nil, why == queue.Unknown) }

func (q *simRequest) Confirmed(_ []uint64, ok bool) {
	q.link.mu.Lock()
	defer q.link.mu.Unlock()
	q.link.failed = q.link.failed || !ok
	if !q.link.failed {
		q.link.answers = append(q.link.answers, q.confirmed)
	}
}

func (l *simLink) send(m *amqp.Message, confirmed func()) {
	l.transit = append(l.transit, simRequest{l, m, confirmed})
}

// arrive submits the first n requests in transit.
func (l *simLink) arrive(r *qos2Rig, n int) {
	for n = min(n, len(l.transit)); n > 0; n-- {
		r.submit(l.transit[0].m, &l.transit[0])
		l.transit = l.transit[1:]
	}
	synctest.Wait()
}

func (d *simDevice) disconnect() {
	if d.link != nil {
		d.old, d.link = append(d.old, d.link), nil
	}
	for _, f := range d.window {
		f.asked = false
	}
}

// step reads the answers, and sends what is due. With more, the device publishes a new message.
func (d *simDevice) step(more bool) {
	if d.link == nil {
		l := &simLink{qos2Connection: newQoS2Connection("ann", uint64(d.name[0]))}
		l.send(l.Attach(d.name, clock.Millis()), func() { l.attached = true })
		d.link = l
	}
	l := d.link
	for _, answer := range l.answers {
		answer()
	}
	l.answers, d.window = nil, slices.DeleteFunc(d.window, func(f *inFlight) bool { return f.done })
	if l.failed {
		d.disconnect()
		return
	}
	for id := 1; more && id <= 3; id++ {
		if !slices.ContainsFunc(d.window, func(f *inFlight) bool { return f.id == id }) {
			body := fmt.Sprint(d.name, len(d.sent))
			d.sent, d.window, more = append(d.sent, body), append(d.window, &inFlight{id: id, body: body}), false
		}
	}
	for _, f := range d.window {
		if !l.attached || f.asked {
			continue
		}
		f.asked = true
		if f.received {
			l.send(l.Release(uint16(f.id)), func() { f.done = true })
		} else {
			l.send(publishQoS2(l.qos2Connection, f.id, f.body), func() { f.received, f.asked = true, false })
		}
	}
}

// Devices publish while connections break, late requests arrive, writes fail and the leader crashes. Both queues get
// each message once and in order, and the log keeps only the sessions.
func TestQoS2Simulation(t *testing.T) {
	faults := strings.Fields("crash crash restart fail fail-but-keep wait:1000 wait:1000")
	for seed := range uint64(long.Pick(60, 2000)) {
		withQoS2Rig(t, func(r *qos2Rig) {
			random, devices := rand.New(rand.NewPCG(seed, 0)), []*simDevice{{name: "a"}, {name: "b"}}
			r.do("down:far")
			for i := range 600 {
				switch d, n := devices[random.IntN(2)], random.IntN(100); {
				case i == 300:
					r.do("up")
				case n < 30:
					d.step(true)
				case n < 58 && d.link != nil:
					d.link.arrive(r, 1+random.IntN(3))
				case n < 62 && len(d.old) > 0:
					d.old[random.IntN(len(d.old))].arrive(r, 1)
				case n < 82:
					r.do("sync")
				case n < 92:
					r.do("sync-queue")
				case n < 95:
					d.disconnect()
					r.do("wait:1")
				default:
					r.do(faults[random.IntN(len(faults))])
				}
			}
			r.do("restart") // finds the failed records that the disk has kept
			for range 10 {
				for _, d := range devices {
					d.step(false)
					for _, l := range append(d.old, d.link) {
						if l != nil {
							l.arrive(r, len(l.transit))
						}
					}
				}
				r.do("flush")
				r.do("wait:1000")
			}
			for _, get := range []string{"get", "get-other"} {
				r.Heard = nil
				r.do(get)
				for _, d := range devices {
					got := slices.DeleteFunc(slices.Clone(r.Heard), func(s string) bool { return s[:1] != d.name })
					if !slices.Equal(got, d.sent) || len(d.window) > 0 {
						t.Fatalf("seed %d: %s gives %v, want %v", seed, get, got, d.sent)
					}
				}
			}
			if n := len(r.Log.Live); n != len(devices) {
				t.Fatalf("seed %d: the log has %d records", seed, n)
			}
		})
	}
}
