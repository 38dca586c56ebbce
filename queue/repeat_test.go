package queue

import (
	"testing"
	"testing/synctest"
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
