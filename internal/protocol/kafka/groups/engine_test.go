package groups

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/table"
)

// Each case begins with a stable group of two members.
func TestRebalances(t *testing.T) {
	const late = 2 * time.Second
	leave := func(r *rig, name string) { r.do(Request{Operation: Leave, Leaving: []MemberID{idOf(name)}}) }
	for _, tt := range []struct {
		name, b string
		play    func(r *rig)
		want    string
	}{
		{"heartbeats", "b", func(r *rig) { r.beat(time.Minute, 2, "a", "b") }, "Stable 2 a* b"},
		{"restart", "b", func(r *rig) {
			r.restart()
			r.Want("assignment", string(r.ask(Sync, "b", 2).Assignment), "b")
		}, "Stable 2 a* b"},
		{"sessions end after a restart", "b", func(r *rig) {
			r.restart()
			r.beat(sessionTimeout+late, 2)
			r.restart()
		}, "code 69"},
		{"a follower repeats its join", "b", func(r *rig) { r.do(joining("b", true, "range")) }, "Stable 2 a* b"},
		{"the leader joins", "b", func(r *rig) { r.do(joining("a", true, "range")) }, "PreparingRebalance 2 a* b"},
		{"a session ends", "b", func(r *rig) { r.beat(sessionTimeout+late, 2, "a") }, "PreparingRebalance 2 a*"},
		{"the leader leaves", "b", func(r *rig) {
			leave(r, "a")
			r.wantCode("last commit", r.commit("b", 2, 1, 1), OK)
			r.do(joining("b", true, "range"))
		}, "CompletingRebalance 3 b*"},
		{"all leave", "b", func(r *rig) {
			r.commit("a", 2, 1, 1)
			leave(r, "a")
			leave(r, "b")
			r.restart()
		}, "Empty 3"},
		{"a member does not join", "b", func(r *rig) {
			r.do(joining("a", true, "range"))
			r.beat(rebalanceTimeout+late, 2, "a", "b")
		}, "CompletingRebalance 3 a*"},
		{"a static member does not join", "b@i", func(r *rig) {
			r.do(joining("a", true, "range"))
			r.beat(rebalanceTimeout+late, 2, "a", "b@i")
		}, "CompletingRebalance 3 a* b"},
		{"the leader does not assign", "b", func(r *rig) {
			r.do(joining("a", true, "range"))
			r.do(joining("b", true, "range"))
			r.beat(rebalanceTimeout+late, 3, "a", "b")
		}, "PreparingRebalance 3 b"},
		{"a newcomer gives up", "b", func(r *rig) {
			r.do(joining("c", false, "range"))
			r.beat(newcomerTimeout*time.Millisecond+late, 2, "a", "b")
		}, "PreparingRebalance 2 a* b"},
		{"no common protocol", "b", func(r *rig) {
			r.wantCode("join", r.do(joining("c", false, "sticky")).Code, InconsistentProtocol)
		}, "Stable 2 a* b"},
		{"a static member comes back", "b@i", func(r *rig) {
			r.wantCode("join", r.do(joining("c@i", false, "range")).Code, OK)
			r.restart()
			r.Want("assignment", string(r.ask(Sync, "c@i", 2).Assignment), "b")
			r.wantCode("old heartbeat", r.ask(Heartbeat, "b@i", 2).Code, Fenced)
			r.wantCode("old commit", r.commit("b@i", 2, 1, 1), Fenced)
		}, "Stable 2 a* c"},
		{"an operator removes a static member", "b@i", func(r *rig) { leave(r, "@i") }, "PreparingRebalance 2 a*"},
		{"refusals", "b", func(r *rig) {
			r.wantCode("old generation", r.commit("a", 1, 1, 1), IllegalGeneration)
			r.wantCode("unknown member", r.commit("c", 2, 1, 1), UnknownMember)
			r.wantCode("from outside", r.commit("", -1, 1, 1), UnknownMember)
			r.wantCode("deletion", r.do(Request{Operation: DeleteGroup}).Code, NotEmpty)
			r.Want("offsets", r.offsets(), "map[]")
		}, "Stable 2 a* b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.form("a", tt.b)
				tt.play(r)
				r.Want("group", r.state(), tt.want)
			})
		})
	}
}

func TestOnlyTheCreatorOrATrustedUserUsesAGroup(t *testing.T) {
	run(t, func(r *rig) {
		r.commit("", -1, 1, 5)
		r.restart()
		r.caller = Caller{User: "bob"}
		for op := Join; op <= DeleteGroup; op++ {
			request := joining("x", false, "range")
			request.Operation, request.Generation = op, -1
			if got := r.do(request); len(got.Groups) > 0 || op != List && got.Code != NotAuthorized {
				t.Errorf("operation %d of another user: %+v", op, got)
			}
		}
		r.caller.Trusted = true
		r.Want("offsets", r.offsets(), "map[1:5]")
	})
}

// The snapshot has only an offset in a stream that is gone, so the group begins with a later commit.
func TestGroupKeepsItsCreatorWithoutItsSnapshot(t *testing.T) {
	run(t, func(r *rig) {
		r.commit("", -1, 1, 5)
		r.commit("", -1, 2, 6)
		r.gone.Store(uint64(1), true)
		for range 2 {
			r.restart()
			r.Want("offsets", r.offsets(), "map[2:6]")
		}
	})
}

// The restore has given the stream its old number by chance. The node fails before it stores the stream's deletion.
func TestRestoredOffsetStaysWithItsStream(t *testing.T) {
	run(t, func(r *rig) {
		r.commit("", -1, 1, 5)
		r.id++
		r.restart()
		r.Want("restored offsets", r.offsets(), "map[1:5]")
		r.gone.Store(uint64(1), true)
		r.recreated = 2
		r.restart()
		r.Want("offsets in the new stream", r.offsets(), "map[]")
	})
}

func TestLogStaysSmall(t *testing.T) {
	run(t, func(r *rig) {
		for next := range int64(200) {
			r.commit("", -1, uint64(1+next%2), next)
		}
		if n := r.records(); n == 0 || n > 20 {
			t.Errorf("%d records for two offsets", n)
		}
		r.restart()
		r.Want("offsets", r.offsets(), "map[1:198 2:199]")
		r.wantCode("deletion", r.do(Request{Operation: DeleteGroup}).Code, OK)
		r.Want("records", r.records(), "0")
		r.Want("memory", r.memory.Used(), "0")
	})
}

func TestFailedCommitIsNotConfirmed(t *testing.T) {
	run(t, func(r *rig) {
		r.Disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		r.wantCode("commit without a disk", r.commit("", -1, 1, 5), NotCoordinator)
		r.Disk.Hook(nil)
		time.Sleep(10 * time.Second)
		r.wantCode("next commit", r.commit("", -1, 2, 6), OK)
		seen := fmt.Sprint(r.offsets())
		r.restart()
		r.Want("offsets", r.offsets(), seen)
		r.Want("the confirmed offset", r.offsets()[2], "6")
	})
}

// A node that has missed the answer to a commit repeats the commit to the next leader, after a later commit.
func TestRepeatedCommitDoesNotUndoALaterOne(t *testing.T) {
	run(t, func(r *rig) {
		cfg := queue.Config{VHost: "/", Durable: true}
		proxy := queue.NewProxyWithEngine(Engine(r, nil), cfg, queue.NoSettings(), r, queue.DefaultInboxMax)
		defer proxy.Stop()
		link := queuetest.Connect(r.T, proxy, r.q)
		proxy.Follow(link.Ends[0])
		other := &rig{q: proxy, group: r.group, caller: r.caller}
		r.wantCode("through the proxy", other.commit("", -1, 1, 4), OK)
		link.Delay()
		answer := make(chan Code)
		go func() { answer <- other.commit("", -1, 1, 5) }()
		synctest.Wait()
		link.Move(0, 100)
		synctest.Wait()
		r.Want("offsets", r.offsets(), "map[1:5]")
		r.wantCode("later commit", r.commit("", -1, 1, 6), OK)
		link.Sever(true)
		r.restart()
		proxy.Follow(queuetest.Connect(r.T, proxy, r.q).Ends[0])
		r.wantCode("repeated commit", <-answer, NotCoordinator)
		r.Want("offsets", other.offsets(), "map[1:6]")
	})
}

func TestFloodOfGroupsLeavesRoom(t *testing.T) {
	run(t, func(r *rig) {
		r.pool.SetLimit(budget.Minimum)
		code := OK
		for i := 0; code == OK && i < 200; i++ {
			r.group = fmt.Sprintf("%10000d", i)
			code = r.commit("", -1, 1, 1)
		}
		r.wantCode("the end of the flood", code, CommitTooLarge)
		r.wantCode("a new group's member", r.do(joining("a", false, "range")).Code, GroupFull)
		r.caller.User = "bob"
		r.wantCode("another user's group", r.commit("", -1, 1, 1), OK)
		r.memory.Add(budget.Minimum)
		defer r.memory.Add(-budget.Minimum)
		r.wantCode("replacing an offset without room", r.commit("", -1, 1, 2), OK)
		r.wantCode("a further offset", r.commit("", -1, 2, 1), CommitTooLarge)
	})
}

// Whatever members do, the offsets are exactly those that were confirmed, and nothing is left in the end.
func TestRandomRequests(t *testing.T) {
	for seed := range uint64(long.Pick(20, 1000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, func(r *rig) {
				random, want := rand.New(rand.NewPCG(seed, 0)), map[uint64]int64{}
				for step := range int64(150) {
					r.randomRequest(random, step, want)
					if got := r.offsets(); !maps.Equal(got, want) {
						r.T.Fatalf("step %d: offsets %v, want %v", step, got, want)
					}
				}
				time.Sleep(2 * sessionTimeout)
				r.do(Request{Operation: DeleteGroup})
				r.Want("records", r.records(), "0")
				r.Want("memory", r.memory.Used(), "0")
			})
		})
	}
}

func (r *rig) randomRequest(random *rand.Rand, step int64, want map[uint64]int64) {
	name := []string{"a", "b", "c@i", "d@i"}[random.IntN(4)]
	stream := uint64(step/30*3) + 1 + random.Uint64N(3)
	var g Group
	if list := r.do(Request{Operation: Describe, WithMembers: true}).Groups; len(list) > 0 {
		g = list[0]
	}
	switch n := random.IntN(20); {
	case n < 5:
		r.do(joining(name, n < 2, []string{"range", "sticky"}[random.IntN(2):]...))
	case n < 8:
		r.ask([]Operation{AwaitJoin, Sync, Heartbeat}[n-5], name, g.Generation)
	case n < 13:
		if _, gone := r.gone.Load(stream); gone {
			return
		}
		generation := []int32{g.Generation, g.Generation, g.Generation, g.Generation - 1, -1}[n-8]
		if r.commit(name, generation, stream, step) != OK {
			return
		}
		want[stream] = step
		if len(g.Members) > 0 && generation != g.Generation {
			r.T.Errorf("generation %d has committed in generation %d", generation, g.Generation)
		}
	case n == 13:
		r.do(Request{Operation: Leave, Leaving: []MemberID{idOf(name)}})
	case n == 14:
		r.do(Request{Operation: DeleteOffsets, Offsets: []Offset{{Number: stream}}})
		delete(want, stream)
	case n == 15:
		if r.do(Request{Operation: DeleteGroup}).Code == OK {
			clear(want)
		}
	case n == 16:
		r.gone.Store(stream, true)
		delete(want, stream)
		if random.IntN(2) == 0 {
			r.restart()
		} else {
			table.ReferencesOf(r.q).Deleted(stream)
			time.Sleep(time.Millisecond)
		}
	case n == 17:
		r.restart()
	default:
		time.Sleep(time.Duration(random.Int64N(int64(sessionTimeout))))
	}
}

func TestRebalanceNeedsItsLeader(t *testing.T) {
	run(t, func(r *rig) {
		r.form("a", "b")
		r.beat(time.Minute, 2, "a", "b")
		r.Want("a stable group is rebalancing", ClientOf(r.q).Rebalancing(), "false")
		r.wantCode("first join", r.do(joining("a", true, "range")).Code, Wait)
		r.wantCode("second join", r.do(joining("b", true, "range")).Code, OK)
		r.Want("rebalancing", ClientOf(r.q).Rebalancing(), "true")
		r.restart()
		r.wantCode("sync with another leader", r.ask(Sync, "a", 3).Code, IllegalGeneration)
	})
}
