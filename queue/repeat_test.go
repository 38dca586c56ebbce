package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/dedup"
)

// A publish that is repeated after a failover stays marked if its own node begins to lead the queue, and hands it over
// before it has taken the message. That happens when leaders are balanced right after the failover.
func TestRepeatOutlastsPausedLeader(t *testing.T) {
	for name, last := range map[string]int{"another node serves next": 2, "the same node serves again": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var nodes [3]*stage
				for i := range nodes {
					s := &stage{T: t, log: newFakeLog(t)}
					s.sess = &stageSession{s: s}
					s.q = NewProxy(Config{VHost: "/", Name: "q", Durable: true}, NoSettings(), s, 1<<20)
					nodes[i] = s
				}
				first, own, next := nodes[0], nodes[1], nodes[last]
				first.q.Lead(Storage{})
				first.consume(0)
				l := connect(t, own.q, first.q)
				own.q.Follow(l.Ends[0])
				own.ready() // opens the RPC session
				l.Delay()
				own.publish("m1")
				l.Move(0, 1)
				first.want("delivered by the first leader", first.drain(), "m1")
				l.Sever(true) // the confirm is lost

				paused := own.log.storage()
				paused.Mode = func() Mode { return Paused }
				own.q.Lead(paused)
				own.publish("m2") // no leader has had it
				own.q.Follow(nil)
				synctest.Wait()

				next.q.Lead(Storage{})
				if next != own {
					own.q.Follow(connect(t, own.q, next.q).Ends[0])
				}
				next.consume(0)
				next.want("delivered by the last leader", next.drain(), "m1+ m2")
				for _, s := range nodes {
					s.q.Remove()
				}
			})
		})
	}
}

// A publish with a Direct key goes to the next leader only if that leader would recognise its first copy.
func TestRepeatOfDirectPublishes(t *testing.T) {
	for _, tt := range []struct {
		name     string
		messages int
		wait     time.Duration
		want     string
	}{
		{"within the window", dedup.KeyWindow, 0, "ack"},
		{"beyond the window", dedup.KeyWindow + 1, 0, "nack"},
		{"too late", 1, RepeatDirect*time.Millisecond + time.Second, "nack"},
	} {
		for _, local := range []bool{false, true} {
			t.Run(fmt.Sprint(tt.name, ", the publisher's node leads next: ", local), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cfg, own := Config{VHost: "/", Name: "q", Durable: true}, &stage{T: t}
					first, next := NewProxy(cfg, NoSettings(), own, 1<<30), NewProxy(cfg, NoSettings(), own, 1<<30)
					own.q = NewProxy(cfg, NoSettings(), own, 1<<30)
					first.Lead(Storage{})
					l := connect(t, own.q, first)
					own.q.Follow(l.Ends[0])
					own.ready() // opens the RPC session
					l.Delay()
					key := dedup.Key{Kind: dedup.Direct, Size: dedup.KeyWindow}
					key.Expires = clock.Millis() + 2*RepeatDirect
					for i := range uint64(tt.messages) {
						m := amqp.Compose("", "q", &amqp.Properties{}, nil)
						key.ID.Lo = i
						key.Put(m, nil)
						own.q.Submit([]Event{Publish(m, own, i)})
						m.Release(1)
					}
					synctest.Wait() // another goroutine may be the runner, and has to send the messages
					time.Sleep(tt.wait)
					l.Sever(true)
					if local {
						own.q.Lead(Storage{})
					} else {
						next.Lead(Storage{})
						own.q.Follow(connect(t, own.q, next).Ends[0])
					}
					synctest.Wait()
					if !slices.Equal(own.outcomes, slices.Repeat([]string{tt.want}, tt.messages)) {
						t.Errorf("got %d answers: %v", len(own.outcomes), slices.Compact(own.outcomes))
					}
					for _, q := range []*Queue{own.q, first, next} {
						q.Remove()
					}
				})
			})
		}
	}
}
