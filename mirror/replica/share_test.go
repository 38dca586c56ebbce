package replica

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// reports are the outcomes that a queue is told.
type reports struct {
	mu  sync.Mutex // guards all
	all []string
}

func (f *reports) add(what string, upTo uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = append(f.all, fmt.Sprint(what, " ", upTo))
}

func (f *reports) Durable(upTo uint64)         { f.add("durable", upTo) }
func (f *reports) Failed(upTo uint64, _ error) { f.add("failed", upTo) }

func (f *reports) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.all, ", ")
}

// inShare runs f with a cluster of disk nodes, whose queues are given to ready.
func inShare(t *testing.T, nodes int, f func(w *world, ready chan served)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, make([]mirror.Role, nodes)...)
		ready := opener{make(chan served, 100)}
		w.host = func(*node) Host { return ready }
		w.begin()
		f(w, ready.served)
		w.end(true)
		time.Sleep(time.Second)
	})
}

// Messages on their way to the disk when the queue gets mirrors are not confirmed before these have them too, nor if
// the disk fails.
func TestReplicatedWhileWriting(t *testing.T) {
	for _, tt := range []struct {
		name   string
		policy mirror.Policy
		fault  error
		before string // the mirrors can be reached
		first  string // first outcome that the queue is told
	}{
		{"mirrors are missing", mirror.Policy{Mode: mirror.All, Min: 2}, nil, "", "durable 1"},
		{"the disk fails", mirror.Policy{Mode: mirror.Exactly, Count: 2}, storetest.ErrInjected,
			"failed 1", "failed 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inShare(t, 3, func(w *world, ready chan served) {
				w.create(1, &mirror.Policy{}, 1)
				st := (<-ready).st
				synctest.Wait() // until the node's lease covers the decision that created the queue
				if m := st.Mode(); m != queue.Direct {
					t.Fatalf("a queue on one node has the mode %d", m)
				}
				log, told := st.Open(), new(reports)
				log.Handle(told, store.FlushSync)
				hangs := make(chan struct{})
				w.nodes[0].disk.Hook(func(op storetest.Op) error {
					if op.Kind != "sync" {
						return nil
					}
					<-hangs
					return tt.fault
				})
				log.Message(&store.Message{Seq: 1, Body: []byte("m")})
				log.Submit()
				synctest.Wait()
				for _, wire := range w.wires {
					wire.hold(true)
				}
				w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, &tt.policy) })
				synctest.Wait()
				if m := st.Mode(); m != queue.Committed {
					t.Fatalf("a queue with mirrors has the mode %d", m)
				}
				close(hangs)
				synctest.Wait()
				if got, _, _ := strings.Cut(told.String(), ","); got != tt.before {
					t.Errorf("without mirrors the queue is told %q, want %q", got, tt.before)
				}
				w.nodes[0].disk.Hook(nil)
				for _, wire := range w.wires {
					wire.hold(false)
				}
				time.Sleep(time.Minute)
				if got, _, _ := strings.Cut(told.String(), ","); got != tt.first {
					t.Errorf("the queue is told %q, want %q", told, tt.first)
				}
			})
		})
	}
}

// A message that was confirmed while the queue had no mirrors is not refused, however long the new mirrors take.
func TestConfirmedAloneIsNotRefused(t *testing.T) {
	inShare(t, 3, func(w *world, ready chan served) {
		w.create(1, &mirror.Policy{Mode: mirror.Exactly, Count: 1}, 1)
		st := (<-ready).st
		synctest.Wait()
		log, told := st.Open(), new(reports)
		log.Handle(told, store.FlushSync)
		log.Message(&store.Message{Seq: 1, Body: []byte("m")})
		log.Submit()
		time.Sleep(time.Second)
		hold := func(on bool) {
			for _, wire := range w.wires {
				wire.hold(on)
			}
		}
		hold(true)
		all := &mirror.Policy{Mode: mirror.All, Min: 2}
		w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, all) })
		synctest.Wait()
		st.Mode()
		time.Sleep(time.Minute)
		hold(false)
		time.Sleep(time.Minute)
		if n, _ := log.Count(1, 1); n != 1 || !strings.HasPrefix(told.String(), "durable 1") {
			t.Errorf("the queue is told %q, and its log has %d messages", told, n)
		}
	})
}

// A queue on one node refuses messages while its policy asks for two replicas in sync. After a restart it waits for a
// policy that can be met. It then has the confirmed message, and not the refused one.
func TestAloneObeysPolicy(t *testing.T) {
	inShare(t, 1, func(w *world, ready chan served) {
		setMin := func(n int) {
			p := &mirror.Policy{Mode: mirror.All, Min: n}
			w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, p) })
			time.Sleep(time.Second)
		}
		w.create(1, &mirror.Policy{Mode: mirror.All}, 1)
		st := (<-ready).st
		log, told := st.Open(), new(reports)
		log.Handle(told, store.FlushSync)
		log.Message(&store.Message{Seq: 1, Body: []byte("confirmed")})
		log.Submit()
		time.Sleep(time.Second)
		setMin(2)
		if m := st.Mode(); m != queue.Committed {
			t.Errorf("the queue has the mode %d", m)
		}
		log.Message(&store.Message{Seq: 2, Body: []byte("refused")})
		log.Submit()
		time.Sleep(time.Minute)
		if got := told.String(); !strings.HasSuffix(got, "durable 1, failed 2") {
			t.Errorf("the queue is told %q", got)
		}
		w.nodes[0].stop(false)
		w.startAll()
		time.Sleep(time.Minute)
		setMin(0)
		select {
		case s := <-ready:
			log := s.st.Open()
			if n, _ := log.Count(1, 1); n != 1 || log.Recovered().Messages != 1 {
				t.Error("after a restart the queue has not just the confirmed message")
			}
		case <-time.After(time.Hour):
			t.Error("the queue is not served after a restart")
		}
	})
}

// Times that a queue gave its messages while it was on one node alone are known to that node when it leads again.
func TestTimesSurviveSharing(t *testing.T) {
	inShare(t, 2, func(w *world, ready chan served) {
		w.create(1, &mirror.Policy{}, 1)
		st := (<-ready).st
		synctest.Wait() // until the node's lease covers the decision that created the queue
		log := st.Open()
		log.Handle(new(reports), store.FlushSync)
		if m := st.Mode(); m != queue.Direct {
			t.Fatalf("a queue on one node has the mode %d", m)
		}
		log.Message(&store.Message{Seq: 1, Flags: store.FlagTimed, Expires: 5, Body: []byte("m")})
		log.Submit()
		w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, &mirror.Policy{Mode: mirror.All}) })
		synctest.Wait()
		st.Mode()
		for _, to := range []mirror.NodeID{2, 1} {
			time.Sleep(time.Minute) // until the other node has everything
			w.nodes[2-to].run.r.HandOver(1, to)
			next := (<-ready).st.Open()
			next.Handle(new(reports), store.FlushSync)
			if found := next.Recovered(); len(found.Timed) != 1 || found.Timed[0] != (store.Timed{Seq: 1, Expires: 5}) {
				t.Errorf("node %d finds the times %v", to, found.Timed)
			}
		}
	})
}

// A mirror that is backfilled from its leader's log does not take an entry that this log loses for a settled one.
// Another mirror has the entry, and may confirm it as the next leader.
func TestBackfillFromFailingLog(t *testing.T) {
	inShare(t, 3, func(w *world, ready chan served) {
		w.create(1, &mirror.Policy{Mode: mirror.All}, 1)
		log := (<-ready).st.Open()
		log.Handle(new(reports), store.FlushSync)
		time.Sleep(time.Second) // until the mirrors are in sync
		leader, fed, hangs := w.nodes[0], w.nodes[2], make(chan struct{})
		leader.disk.Hook(func(storetest.Op) error {
			<-hangs
			return storetest.ErrInjected
		})
		w.unlink(leader, fed)
		synctest.Wait()
		log.Message(&store.Message{Seq: 1, Kind: store.KindDedup, Body: []byte("ids")})
		log.Submit()
		time.Sleep(storeDelay)
		w.link(leader, fed)
		time.Sleep(storeDelay)
		close(hangs)
		time.Sleep(storeDelay)
		leader.disk.Hook(nil)
		time.Sleep(5 * time.Second)
		for _, n := range w.nodes {
			p := n.run.r.findOrCreate(1)
			p.call(func() {
				if live, _ := p.local.count(1, 1); live != int(p.local.indexMap.Last()) {
					t.Errorf("node %d has %d of %d entries", n.id, live, p.local.indexMap.Last())
				}
			})
		}
	})
}

// A queue without mirrors keeps its leader although its node loses and regains the lease, so it keeps the
// messages that it has only in memory. It can get mirrors afterwards.
func TestOnlyCopyOutlastsLease(t *testing.T) {
	inShare(t, 3, func(w *world, ready chan served) {
		w.create(1, &mirror.Policy{}, 1)
		st := (<-ready).st
		log, told := st.Open(), new(reports)
		log.Handle(told, store.FlushSync)
		log.Message(&store.Message{Seq: 1, Body: []byte("m")})
		log.Submit()
		w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.Down(1) })
		time.Sleep(time.Second) // the node is admitted again
		if m := st.Mode(); m != queue.Direct || len(ready) > 0 {
			t.Fatalf("the queue has the mode %d, and is served anew %d times", m, len(ready))
		}
		all := &mirror.Policy{Mode: mirror.All, Min: 3}
		w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, all) })
		synctest.Wait()
		st.Mode()
		time.Sleep(time.Second)
		log.Message(&store.Message{Seq: 2, Body: []byte("m")})
		log.Submit()
		time.Sleep(time.Second)
		if !strings.HasSuffix(told.String(), "durable 2") {
			t.Errorf("with mirrors the queue is told %q", told)
		}
	})
}
