package dedup

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A window agrees with a plain list while ids are added, expire and are taken back, and its memory stays bounded.
func TestWindowModel(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w, now := &window{size: 1 + rng.IntN(20)}, int64(1)
		w.resize()
		w.first = math.MaxUint32 - uint32(seed) // positions soon wrap around
		var model []knownID
		for step := range 1000 {
			now += rng.Int64N(3)
			e := knownID{id: Digest{Lo: rng.Uint64N(30)}}
			if rng.IntN(8) > 0 {
				e.expires = now + rng.Int64N(40)
			}
			same := func(o knownID) bool { return o.id == e.id }
			i := slices.IndexFunc(model, same)
			has := i >= 0 && !model[i].expired(now)
			switch {
			case w.has(now, e.id) != has:
				t.Fatalf("seed %d: has(%v) is not %v at %d in %v", seed, e.id, has, now, model)
			case !has:
				w.add(now, e, uint64(step))
				model = slices.DeleteFunc(model, same)
				for len(model) > 0 && (len(model) >= w.size || model[0].expired(now)) {
					model = model[1:]
				}
				model = append(model, e)
			case e.expires != 0 && rng.IntN(2) == 0:
				w.strikeMessage(w.find(e.id).seq)
				model = slices.DeleteFunc(model, same)
			}
			if w.ids != len(model) || len(w.ring) > 3*w.size+ringMin {
				t.Fatalf("seed %d: %d ids in %d entries, want %d", seed, w.ids, len(w.ring), len(model))
			}
		}
	}
}

// The keys of many exchanges do not push out the queue's own window, nor that of transactions.
func TestWindowsLimit(t *testing.T) {
	d := new(NewIndex(nil))
	for scope := range uint64(2 * windowsMax) {
		d.addToWindow(0, scope, 1, knownID{}, 0, false)
	}
	if len(d.windows) != windowsMax || d.window(ownScope) == nil || d.window(TransactionScope) == nil {
		t.Errorf("%d windows, the first with the scopes %d, %d", len(d.windows), d.windows[0].scope, d.windows[1].scope)
	}
}

// FuzzRecord reads any bytes as a record, and as an idempotency key. A snapshot of the result has the same ids, and so
// has a copy of the key.
func FuzzRecord(f *testing.F) {
	d := new(NewIndex(nil))
	d.addToWindow(0, ownScope, 2, knownID{Digest{1, 2}, 0}, 0, false)
	d.addToWindow(0, 9, 2, knownID{Digest{3, 4}, 2000}, 0, false)
	d.markSequences(Digest{5, 6}, 1, math.MaxInt64, true)
	d.markSequences(Digest{5, 6}, 3, 4, false)
	snapshot := d.Changes(0, true)
	f.Add(snapshot)
	f.Add(snapshot[:30])
	f.Add(slices.Concat([]byte{entryID}, make([]byte, 17)))
	f.Add(slices.Concat([]byte{entrySeen}, make([]byte, 16), bytes.Repeat([]byte{0xff}, 9), []byte{1, 9}))
	m := amqp.Compose("", "q", &amqp.Properties{}, nil)
	Key{Forwarded, Digest{1, 2}, math.MaxUint64, KeyWindow, math.MaxInt64}.Put(m, nil)
	f.Add([]byte(m.Annotations().Get(amqp.AnnotationIdempotencyKey)))
	m.Release(1)
	f.Fuzz(func(t *testing.T, data []byte) {
		const now = 1000
		a, b := new(NewIndex(nil)), new(NewIndex(nil))
		a.Replay(now, data)
		b.Replay(now, a.Changes(now, true))
		for _, w := range a.windows {
			for e := range w.all() {
				if w.has(now, e.id) != b.window(w.scope).has(now, e.id) {
					t.Errorf("id %v of scope %d is lost", e.id, w.scope)
				}
			}
		}
		for id, p := range a.producers {
			o := b.producers[id]
			if o == nil || !slices.Equal(p.seen, o.seen) || !slices.Equal(p.refused, o.refused) {
				t.Errorf("producer %+v has become %+v", p, o)
			}
		}

		m := amqp.Compose("", "q", &amqp.Properties{}, nil)
		defer m.Release(1)
		new(amqp.Annotator).Set(m, amqp.AnnotationIdempotencyKey, data)
		key := KeyOf(m)
		key.Put(m, new(amqp.Annotator))
		if KeyOf(m) != key || key.Size > KeyWindow {
			t.Errorf("key %+v has become %+v", key, KeyOf(m))
		}
	})
}

func (w *window) has(now int64, id Digest) bool { return w.current(now, id) != nil }
