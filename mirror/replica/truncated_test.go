package replica

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
)

// Entries that a mirror had to forget do not come back, whichever of the settlements on their way to the disk a crash
// keeps.
func TestTruncatedEntriesDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		r, s := openMirror(t, disk)
		p := r.findOrCreate(1)
		receive := func(m mirror.Message, sent payload) {
			p.post(event{kind: received, from: mirror.Member{Node: 2, Boot: 1}, m: m, frame: sent.b, buf: sent.buf})
		}
		handshake := func(e mirror.Epoch, last mirror.Index, runs ...mirror.Run) {
			receive(mirror.Message{Kind: mirror.Handshake, Epoch: e, Round: 1, Last: last, Runs: runs}, payload{})
		}
		ship := func(e mirror.Epoch, prev, last mirror.Index, numbers ...uint64) {
			var list []store.Message
			for i, n := range numbers {
				list = append(list, store.Message{Seq: uint64(prev) + uint64(i) + 1,
					Body: binary.BigEndian.AppendUint64(nil, n)})
			}
			receive(mirror.Message{Kind: mirror.Ship, Epoch: e, Round: 1, Prev: prev, Last: last, Of: e},
				encode(prev, list))
		}
		fill := func(seq uint64) { // so that the next records are in another block of the disk
			q := s.Queue(2)
			q.Handle(nil, store.FlushNone)
			q.Message(&store.Message{Seq: seq, Body: make([]byte, 8<<10)})
			q.Submit()
			time.Sleep(storeDelay)
		}
		runs := []mirror.Run{{Epoch: 2, First: 1}, {Epoch: 3, First: 3}, {Epoch: 4, First: 5}}
		handshake(2, 0, runs[0])
		ship(2, 0, 6, 1, 2, 101, 102, 103, 104)
		synctest.Wait()
		handshake(3, 4, runs[:2]...)
		ship(3, 2, 4, 3, 4)
		handshake(4, 6, runs...)
		ship(4, 4, 6, 5, 6)
		synctest.Wait()
		fill(1)
		receive(mirror.Message{Kind: mirror.Settle, Epoch: 4, Round: 1, Ranges: []mirror.Range{{From: 1, To: 4}}},
			payload{})
		ship(4, 6, 7) // which was settled before it came
		fill(2)
		for seed := range uint64(64) {
			r, s := openMirror(t, disk.Crash(seed))
			for i, m := range r.findOrCreate(1).contents() {
				if m.number != uint64(i) {
					t.Errorf("seed %d: message %d is back, at %d", seed, m.number, i)
				}
			}
			r.Close()
			s.Close()
		}
		r.Close()
		s.Close()
	})
}

// A power cut tears the first write of a new mirror. It may keep the mark of the second epoch, and nothing before the
// mark. The mirror must not take the first epoch's entries for settled: it would delete them on all nodes as a leader.
func TestTornEntriesBeforeTheFirstMarkAreNotSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		r, s := openMirror(t, disk)
		p := r.findOrCreate(1)
		receive := func(m mirror.Message, sent payload) {
			m.Epoch, m.Round = 2, 1
			p.post(event{kind: received, from: mirror.Member{Node: 2, Boot: 1}, m: m, frame: sent.b, buf: sent.buf})
		}
		runs := []mirror.Run{{Epoch: 1, First: 1}, {Epoch: 2, First: 2}}
		receive(mirror.Message{Kind: mirror.Handshake, Last: 2, Runs: runs}, payload{})
		synctest.Wait()
		syncs := make(chan struct{})
		disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") {
				<-syncs
			}
			return nil
		})
		other := s.Queue(2) // its sync keeps the store busy, so both entries share the next write
		other.Handle(nil, store.FlushSync)
		other.Message(&store.Message{Seq: 1, Body: make([]byte, 5<<10)})
		other.Submit()
		time.Sleep(storeDelay)
		for _, run := range runs {
			receive(mirror.Message{Kind: mirror.Ship, Prev: run.First - 1, Last: run.First, Of: run.Epoch},
				encode(run.First-1, []store.Message{{Seq: uint64(run.First), Body: make([]byte, 5<<10)}}))
		}
		synctest.Wait()
		syncs <- struct{}{}
		time.Sleep(storeDelay)
		for seed := range uint64(64) {
			r, s := openMirror(t, disk.Crash(seed))
			p := r.findOrCreate(1)
			p.call(func() {
				if last := p.group.Last(); last > 0 && !p.local.Live(1, 1) {
					t.Errorf("seed %d: the log ends with entry %d, and takes entry 1 for settled", seed, last)
				}
			})
			r.Close()
			s.Close()
		}
		close(syncs)
		r.Close()
		s.Close()
	})
}

// A stream's leader has failed to write a chunk, which the next leader will commit. A batch that the stream has handed
// over meanwhile must not be written behind the gap: a restart would take the lost chunk for a settled one.
func TestLeaderWritesNothingBehindLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStreamCluster(t)
		disk, p := s.nodes[0].disk, s.nodes[0].run.r.findOrCreate(1)
		p.call(func() { p.r.opt.Propose = func([]mirror.GroupRequest) error { return nil } }) // no hand-over yet
		disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		s.publish(6)
		time.Sleep(storeDelay)
		disk.Hook(nil)
		time.Sleep(5 * time.Second)
		var l *log
		p.call(func() { l = p.log })
		p.post(event{kind: appended, log: l, batch: &batch{messages: []store.Message{{Seq: 7, Body: []byte("late")}}}})
		time.Sleep(5 * time.Second)

		r, restarted := openMirror(t, disk.Crash(1))
		p = r.findOrCreate(1)
		p.call(func() {
			if last := p.group.Last(); last >= 6 && !p.local.Live(6, 6) {
				t.Errorf("the log ends with entry %d, and takes entry 6 for settled", last)
			}
		})
		r.Close()
		restarted.Close()
		s.end(false)
		time.Sleep(time.Minute)
	})
}

// storeDelay is longer than settlements wait to be written, and shorter than they wait for a sync.
const storeDelay = 100 * time.Millisecond

// openMirror starts the mirror of a queue that node 2 leads.
func openMirror(t *testing.T, disk *storetest.Disk) (*Replicas, *store.Store) {
	s, _, err := store.Open(disk, "data", storeOptions())
	if err != nil {
		t.Fatal(err)
	}
	self := mirror.Member{Node: 1, Boot: 1}
	r := New(Options{Store: s, Self: func() mirror.Member { return self }})
	d := &mirror.Decision{Version: 1, Epoch: 1, Leader: mirror.Member{Node: 2, Boot: 1}, Policy: &mirror.Policy{},
		Targets: []mirror.NodeID{1, 2}, Replicated: true}
	r.Decided(1, []mirror.Change{{Group: 1, Decision: d}}, true)
	return r, s
}
