package replica

import (
	"bytes"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// No bytes of another node make parseEntries panic, and valid entries are encoded and parsed the same again.
func FuzzEntries(f *testing.F) {
	const prev, last = mirror.Index(5), mirror.Index(1 << 40)
	full := store.Message{Seq: 300, Flags: 1, Priority: 9, Expires: 1 << 40, Deliveries: 3,
		Address: []byte("address"), Props: []byte("properties"), Body: []byte("body")}
	f.Add(encode(prev, []store.Message{{Seq: 6}, full}, 1000).b)
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := parseEntries(nil, b, prev, last)
		if err != nil {
			return
		}
		n := 0
		for i := range list {
			n += size(&list[i])
		}
		sent := encode(prev, list, n)
		defer sent.release()
		again, err := parseEntries(nil, sent.b, prev, last)
		if err != nil || len(again) != len(list) {
			t.Fatalf("%d entries became %d: %v", len(list), len(again), err)
		}
		for i := range list {
			m, w := &again[i], &list[i]
			if m.Seq != w.Seq || m.Flags != w.Flags&^localFlags || m.Priority != w.Priority || m.Expires != w.Expires ||
				m.Deliveries != w.Deliveries || !bytes.Equal(m.Address, w.Address) || !bytes.Equal(m.Props, w.Props) ||
				!bytes.Equal(m.Body, w.Body) || m.Kind != w.Kind {
				t.Errorf("%+v became %+v", w, m)
			}
		}
	})
}
