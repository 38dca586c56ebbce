package logtest

import (
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// Every message's outcome is reported, whether it is submitted with others, settled before, or both.
func testDurable(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	if r.log.Last() != 0 || r.log.Recovered().Messages != 0 {
		r.Errorf("a new log has %d, %+v", r.log.Last(), r.log.Recovered())
	}
	seqs := r.addMany(100)
	if !r.outcomes.wait(seqs[99]) || r.log.Last() != seqs[99] {
		r.Errorf("messages fail, or the last is %d and not %d", r.log.Last(), seqs[99])
	}
	seq := r.add()
	r.log.Settle(seq, seq)
	r.submit()
	r.outcomes.wait(seq)
	r.want(seqs)
	r.log.Handle(r.outcomes, store.FlushNone)
	r.outcomes.wait(r.addMany(3)[2])
}

// A read returns the requested messages in order: at least one, and no more than fit.
func testRead(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	seqs := r.addMany(200)
	r.want(seqs) // whether or not they are durable yet
	r.outcomes.wait(r.last)
	if got := r.live(seqs[50], seqs[60]); !slices.Equal(got, seqs[50:61]) {
		r.Errorf("%v are read, want %v", got, seqs[50:61])
	}
	for _, max := range []int{0, 1, 3000} {
		size := 0
		list := r.get(func(done func([]store.Message, error)) { r.log.Read(seqs[3], r.last, max, done) })
		for _, m := range list {
			size += len(content(m.Seq))
		}
		if len(list) == 0 || len(list) > 1 && size > max {
			r.Errorf("%d messages of %d bytes are read, and %d were asked for", len(list), size, max)
		}
	}
	some := []uint64{seqs[5], seqs[6], seqs[20], seqs[150], seqs[199]}
	r.log.Settle(seqs[20], seqs[20])
	var got []uint64
	for rest := some; len(rest) > 0; {
		list := r.get(func(done func([]store.Message, error)) { r.log.ReadEach(rest, 1500, done) })
		if len(list) == 0 {
			break
		}
		for _, m := range list {
			got = append(got, m.Seq)
		}
		last := got[len(got)-1]
		rest = rest[slices.Index(rest, last)+1:]
	}
	if !slices.Equal(got, []uint64{some[0], some[1], some[3], some[4]}) {
		r.Errorf("of %v %v are read", some, got)
	}
	var times []store.Timed
	for _, seq := range seqs {
		if expires(seq) != 0 && seq != seqs[20] {
			times = append(times, store.Timed{Seq: seq, Expires: expires(seq)})
		}
	}
	if got := r.log.Times(); !slices.Equal(got, times) {
		r.Errorf("the times are %v, want %v", got, times)
	}
}

// Settled messages are gone, and may be settled again. Numbers that were never used are ignored.
func testSettle(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	seqs := r.addMany(300)
	r.outcomes.wait(r.last)
	full := r.log.Bytes()
	r.log.Settle(seqs[0], seqs[9])
	r.log.Settle(seqs[5], seqs[20])
	r.log.Settle(seqs[100], seqs[100])
	r.submit()
	r.want(slices.Concat(seqs[21:100], seqs[101:]))
	r.log.Settle(seqs[200], r.last+1000)
	r.submit()
	seqs = slices.Concat(seqs[21:100], seqs[101:200], r.addMany(10))
	r.want(seqs)
	r.outcomes.wait(r.last)
	r.log.Settle(1, r.last)
	r.submit()
	r.want(nil)
	if n := r.log.Bytes(); n != 0 {
		r.Errorf("an empty log has %d bytes, a full one had %d", n, full)
	}
}

// The log keeps a message's delivery count, even one that is set before the message is durable.
func testDeliveries(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	early := r.add()
	r.log.SetDeliveries(early, 2)
	seqs := r.addMany(50)
	r.outcomes.wait(r.last)
	r.log.SetDeliveries(seqs[10], 1)
	r.log.SetDeliveries(seqs[10], 3)
	r.submit()
	want := map[uint64]uint32{early: 2, seqs[10]: 3}
	for _, m := range r.get(func(done func([]store.Message, error)) { r.log.Read(1, r.last, 1<<20, done) }) {
		if m.Deliveries != want[m.Seq] {
			r.Errorf("message %d came back %d times, want %d", m.Seq, m.Deliveries, want[m.Seq])
		}
	}
}

// The log releases the memory of each message, at the latest when it is settled.
func testReferences(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	r.addMany(200)
	r.outcomes.wait(r.last)
	r.live(0, r.last)
	r.log.Settle(1, r.last)
	r.submit()
	for _, h := range r.kept {
		for !h.released() { // the committer may still be using it
			runtime.Gosched()
		}
	}
}

// A dropped log is empty, and other logs are not affected.
func testDrop(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	other := *r
	other.log, other.outcomes, other.kept = r.backend.Open(2), newOutcomes(), map[uint64]*buffer{}
	other.log.Handle(other.outcomes, store.FlushSync)
	seqs := other.addMany(50)
	r.addMany(100)
	r.log.Drop()
	if got := r.live(0, r.last); len(got) > 0 || r.log.Bytes() != 0 {
		r.Errorf("a dropped log has %v and %d bytes", got, r.log.Bytes())
	}
	for _, h := range r.kept {
		for !h.released() {
			runtime.Gosched()
		}
	}
	other.want(seqs)
}

// Under random operations a log has the same contents as a plain list.
func testRandom(r *rig) {
	r.log.Handle(r.outcomes, store.FlushSync)
	rng := rand.New(rand.NewPCG(1, 1))
	var live []uint64
	for range 400 {
		switch rng.IntN(6) {
		case 0, 1, 2:
			live = append(live, r.addMany(rng.IntN(30))...)
		case 3, 4:
			if len(live) > 0 {
				from := live[rng.IntN(1+len(live)/4)]
				to := from + rng.Uint64N(60)
				r.log.Settle(from, to)
				live = slices.DeleteFunc(live, func(s uint64) bool { return s >= from && s <= to })
			}
		default:
			if len(live) > 0 {
				i := rng.IntN(len(live))
				want := live[i:min(i+20, len(live))]
				if got := r.live(want[0], want[len(want)-1]); !slices.Equal(got, want) {
					r.Fatalf("%v are read, want %v", got, want)
				}
			}
		}
	}
	r.want(live)
}

// Durable messages survive a restart, except for transient ones, and numbering continues after them.
func testRestart(r *rig) {
	if r.backend.Restart == nil {
		r.Skip("a restart forgets everything")
	}
	r.log.Handle(r.outcomes, store.FlushSync)
	seqs := r.addMany(100)
	r.outcomes.wait(r.last)
	r.log.Settle(seqs[10], seqs[19])
	r.log.SetDeliveries(seqs[30], 7)
	r.log.Delivered(seqs[50])
	r.submit()
	seqs = append(seqs, r.add()) // once this is durable, so are all earlier changes
	if !r.backend.Mirrored {
		r.last++
		r.log.Message(&store.Message{Seq: r.last, Flags: store.FlagTransient, Body: content(r.last)})
	}
	r.submit()
	r.outcomes.wait(r.last)
	r.backend = r.backend.Restart()
	r.log = r.backend.Open(1)
	found := r.log.Recovered()
	r.log.Handle(r.outcomes, store.FlushSync)
	if r.backend.Mirrored && found.Delivered == r.last {
		found.Delivered = seqs[50]
	}
	if r.log.Last() != r.last || found.Messages != 91 || !found.Expires || found.Delivered != seqs[50] {
		r.Errorf("%+v is found, and the last is %d, want %d", found, r.log.Last(), r.last)
	}
	for _, m := range r.get(func(done func([]store.Message, error)) { r.log.Read(seqs[30], seqs[30], 1<<20, done) }) {
		if m.Deliveries != 7 {
			r.Errorf("a message came back %d times, want 7", m.Deliveries)
		}
	}
	r.want(slices.Concat(seqs[:10], seqs[20:], r.addMany(20)))
}
