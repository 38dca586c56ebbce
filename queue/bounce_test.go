package queue

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// A refusingSession has no prefetch slot for any delivery.
type refusingSession struct {
	stageSession
	closing bool
}

func (*refusingSession) Acquire(*Consumer) bool { return false }
func (s *refusingSession) Closing() bool        { return s.closing }

// bounces are the reasons for which a delivery comes back from another node without having reached a client.
var bounces = []struct {
	name          string
	closing, left bool   // the state of the session when the delivery arrives
	overtaken     string // what another consumer gets
}{
	{name: "shared prefetch", overtaken: "m2 m1"},
	{name: "session is closing", closing: true, overtaken: "m2 m1+"},
	{name: "session has left", left: true, overtaken: "m2 m1+"},
}

// bounce publishes m1 for a consumer on another node, and calls meanwhile before the delivery arrives there. The
// delivery is back in the queue when bounce returns.
func (s *stage) bounce(closing, left bool, meanwhile func()) {
	proxy := NewProxy(*s.q.Config(), NoSettings(), s, 0)
	defer proxy.Remove()
	l := connect(s.T, proxy, s.q)
	proxy.Follow(l.Ends[0])
	session := &refusingSession{closing: closing}
	if err := proxy.Consume(&Consumer{Session: session, Tag: "remote", Prefetch: 1}, func() {}); err != nil {
		s.Fatal(err)
	}
	l.Delay()
	s.publish("m1")
	s.log.Commit()
	synctest.Wait()
	meanwhile()
	if left {
		go proxy.Release(session) // ends with the leader's answer
	}
	for synctest.Wait(); l.Move(1, 1)+l.Move(0, 1) > 0; {
		synctest.Wait()
	}
	l.Cut = true
}

// A message that a closing channel returns is marked as redelivered, because later messages may have overtaken it.
func TestBounceIsOvertaken(t *testing.T) {
	for _, tt := range bounces {
		t.Run(tt.name, func(t *testing.T) {
			onStage(t, NoSettings(), func(s *stage) {
				s.bounce(tt.closing, tt.left, func() {
					s.consume(0)
					s.publish("m2")
				})
				s.want("delivered", s.drain(), tt.overtaken)
			})
		})
	}
}

// A delivery that has reached no client does not count for the delivery limit, neither in memory nor in the log.
func TestBounceIsNoAttempt(t *testing.T) {
	set := NoSettings()
	set.DeliveryLimit, set.DeadLetter = 0, true
	for _, tt := range bounces {
		t.Run(tt.name, func(t *testing.T) {
			onMirrors(t, set, func(s *stage, _ *atomic.Uint32) {
				s.bounce(tt.closing, tt.left, func() {})
				s.want("dead before the restart", strings.Join(s.dead, " "), "")
				s.restart(*s.q.Config())
				s.consume(0)
				s.want("delivered", s.drain(), "m1+")
			})
		})
	}
}
