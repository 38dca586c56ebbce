package store_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// readability returns for each live message of q whether it is readable.
func readability(t *testing.T, q *store.Queue) map[uint64]bool {
	all := map[uint64]bool{}
	for from := uint64(1); ; {
		got := make(chan []store.Message, 1)
		q.Read(from, 1<<62, 1<<20, func(list []store.Message, _ error) { got <- list })
		list := <-got
		if len(list) == 0 {
			return all
		}
		for i := range list {
			m := &list[i]
			all[m.Seq], from = m.Kind != store.KindLoss, m.Seq+1
			if !all[m.Seq] {
				continue
			}
			if err := checkMessage(q.ID(), m); err != nil {
				t.Errorf("queue %d: message %d: %v", q.ID(), m.Seq, err)
			}
		}
	}
}

func within(ranges []store.Range, seq uint64) bool {
	return slices.ContainsFunc(ranges, func(r store.Range) bool { return r.From <= seq && seq <= r.To })
}

// Whatever happens to the files of a stopped store, no stored message passes for a settled one: it is live, or
// missing, or behind IntactUpTo. That still holds when the files with the damage are long gone. A store that reports
// who has closed it has everything.
func TestFaultsOfTheDisk(t *testing.T) {
	each(t, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) { damageStore(t, seed) })
	})
}

func damageStore(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	r := newRig(t)
	r.open()
	live, last := map[uint64][]uint64{}, map[uint64]uint64{}
	past, rounds := r.disk.Crash(seed), 5+rng.IntN(60)
	for round := range rounds {
		id := seed%2*fanout + uint64(1+rng.IntN(3))
		q, events := r.st.Queue(id), newRecorder()
		q.Handle(events, store.FlushSync)
		q.SetStickyFailure()
		for range 1 + rng.IntN(20) {
			last[id]++
			m := message(id, last[id])
			m.Flags &^= store.FlagTransient
			q.Message(&m)
			live[id] = append(live[id], m.Seq)
		}
		q.Submit()
		events.durable(last[id])
		for range rng.IntN(12) {
			if n := len(live[id]); n > 0 {
				i := rng.IntN(n) * rng.IntN(2)
				q.Settle(live[id][i], live[id][i])
				live[id] = slices.Delete(live[id], i, i+1)
			}
		}
		q.Submit()
		time.Sleep(time.Duration(rng.IntN(400)) * time.Millisecond)
		if rng.IntN(rounds-round) == 0 && round < rounds-1 {
			past = r.disk.Crash(seed)
		}
	}
	after := r.disk.Crash(seed)
	r.st.SetClosedBy(7)
	r.close()
	if rng.IntN(2) == 0 {
		after = r.disk.Crash(seed)
	}
	var faults []string
	for range 1 + rng.IntN(3) {
		faults = append(faults, after.Damage(rng.Uint64(), past))
	}
	r.disk = after
	whole := map[uint64]uint64{}
	for start := range 3 {
		report := r.open()
		for id, seqs := range live {
			q := r.st.Queue(id)
			if start == 0 {
				whole[id] = q.IntactUpTo() // a replicated queue truncates its log there
			}
			there, missing := readability(t, q), q.Missing()
			for _, seq := range seqs {
				if _, ok := there[seq]; !ok && (seq <= whole[id] && !within(missing, seq) || report.ClosedBy != 0) {
					t.Errorf("seed %d, start %d, after %q: message %d of queue %d is gone; missing %v, report %+v",
						seed, start, faults, seq, id, missing, report)
					break
				}
			}
		}
		r.events = newRecorder()
		r.write(r.queue(9), 300, true) // the log's old segments are freed
		r.close()
	}
}

// find returns the file that has text, and the offset of text.
func (r *rig) find(text string) (name string, at int64) {
	r.Helper()
	for _, name := range r.disk.Names() {
		f, err := r.disk.Open(name)
		if err != nil {
			r.Fatal(err)
		}
		b := make([]byte, r.opt.SegmentSize)
		n, _ := f.ReadAt(b, 0)
		if at := bytes.Index(b[:n], []byte(text)); at >= 0 && strings.HasSuffix(name, ".log") {
			return name, int64(at)
		}
	}
	r.Fatalf("no file has %q", text)
	return "", 0
}

// Three queues take turns with a commit each, and a bit of one record is flipped after a power cut.
func TestDamageStaysWithItsQueue(t *testing.T) {
	for _, c := range []struct {
		name       string
		text       string
		offset     int64 // of the bit, from the text
		rests      bool  // the store was idle before the power cut
		torn       int
		unreadable bool
		missing    []store.Range
	}{
		{name: "body", text: "<1 2>", unreadable: true},
		{name: "header", text: "<1 2>", offset: -20, missing: []store.Range{{From: 2, To: 2}}},
		{name: "body in the last commit", text: "<1 3>", torn: 1},
		{name: "body in the last commit, at rest", text: "<1 3>", rests: true, unreadable: true},
		{name: "header in the last commit, at rest", text: "<1 3>", offset: -20, rests: true,
			missing: []store.Range{{From: 3, To: 3}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.open()
				for seq := uint64(1); seq <= 3; seq++ {
					for id := uint64(3); id > 0; id-- {
						r.events = newRecorder()
						q := r.queue(id)
						q.Message(&store.Message{Seq: seq, Body: fmt.Appendf(nil, "<%d %d>", id, seq)})
						q.Submit()
						r.events.durable(seq)
					}
				}
				if c.rests {
					time.Sleep(time.Minute)
				}
				after := r.disk.Crash(1)
				r.close()
				r.disk = after
				name, at := r.find(c.text)
				r.disk.Flip(name, 8*(at+c.offset))
				report := r.open()
				defer r.close()
				if report.Torn != c.torn || (len(report.Damaged) == 0) != (c.torn > 0) {
					t.Errorf("report: %+v", report)
				}
				for id := uint64(2); id <= 3; id++ {
					if q := r.st.Queue(id); q.Len() != 3 || q.IntactUpTo() != 3 || q.Missing() != nil {
						t.Errorf("queue %d: live %v, whole %d, missing %v", id, q.Live(), q.IntactUpTo(), q.Missing())
					}
				}
				q := r.st.Queue(1)
				if (q.Len() == 3) != c.unreadable || !slices.Equal(q.Missing(), c.missing) {
					t.Errorf("queue 1 has %v, and misses %v", q.Live(), q.Missing())
				}
			})
		})
	}
}

// A damaged message outlasts the move of its segment, and is whole again after Rewrite, whichever optional fields its
// record has.
func TestRewrite(t *testing.T) {
	for _, m := range []store.Message{
		{}, {Expires: 5}, {Deliveries: 2}, {Origin: store.Origin{Queue: 8, Seq: 1}},
		{Expires: 5, Deliveries: 2, Origin: store.Origin{Queue: 8, Seq: 1}},
	} {
		for _, header := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.open()
				q := r.queue(1)
				m.Seq, m.Address, m.Props, m.Body = 1, []byte("address"), []byte("props"), []byte("the only copy here")
				q.Message(&m)
				r.write(q, 100, true)
				name, at := r.find("the only copy here")
				if header {
					at = 8192 + 20
				}
				r.disk.Flip(name, 8*at)
				r.write(q, 500, true)
				read := func() store.Message {
					got := make(chan []store.Message, 1)
					r.st.Queue(1).Read(1, 1, 1, func(list []store.Message, _ error) { got <- list })
					return (<-got)[0]
				}
				if r.st.Stats().MovedBytes == 0 || read().Kind != store.KindLoss {
					t.Fatalf("the message was not moved, or is readable: %+v", r.st.Stats())
				}
				good := store.Message{Seq: 1, Expires: m.Expires, Address: m.Address, Props: m.Props, Body: m.Body}
				if err := r.rewrite(1, good); err != nil {
					t.Error(err)
				}
				after := r.disk.Crash(1)
				r.close()
				r.disk = after
				r.open()
				defer r.close()
				if got := read(); !bytes.Equal(got.Body, m.Body) || got.Deliveries != m.Deliveries {
					t.Errorf("got %+v, want %+v", got, m)
				}
			})
		}
	}
}

// A replicated queue keeps its highest number when all its files are freed, and an intact store says who has closed it.
func TestCloseAndOpenKeepTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.disk = storetest.New(2)
		r.open()
		q := r.queue(1)
		q.SetStickyFailure()
		r.write(q, 10, true)
		r.events = newRecorder()
		r.write(r.queue(2), 500, true)
		r.st.SetClosedBy(7)
		r.close()
		for range 2 {
			if report := r.open(); report.ClosedBy != 7 || r.st.Queue(1).Last() != 10 {
				t.Errorf("the last number is %d, and the report says %+v", r.st.Queue(1).Last(), report)
			}
			r.close()
		}
	})
}

// A recovery seals a damaged file with a hole, and the manifest remembers the missing numbers. An older manifest knows
// the file and not the hole, so the hole must count as a new fault.
func TestHoleThatTheManifestDoesNotKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		synctest.Wait() // for the spare file, so that the first segment gets the first name
		r.write(r.queue(1), 10, false)
		r.close()
		r.open()
		r.write(r.queue(1), 10, false)
		r.close()
		contents := func(name string) (machine.File, []byte) {
			f, err := r.disk.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 8192)
			f.ReadAt(b, 0)
			return f, b
		}
		_, older := contents("data/manifest-a")
		f, _ := contents("data/00000001.log")
		f.WriteAt(make([]byte, r.opt.SegmentSize), 8192+512) // the records' end and the footer
		r.open()
		missing := r.st.Queue(1).Missing()
		r.close()
		for _, name := range []string{"data/manifest-a", "data/manifest-b"} {
			f, _ := contents(name)
			f.WriteAt(older, 0)
		}
		r.open()
		defer r.close()
		if got := r.st.Queue(1).Missing(); len(missing) == 0 || !slices.Equal(got, missing) {
			t.Errorf("missing: %v with the older manifest, %v before", got, missing)
		}
	})
}
