package replica

import (
	"bytes"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// No bytes of another node make parseEntries panic, and valid entries are encoded and parsed the same again.
func FuzzEntries(f *testing.F) {
	const prev, last = mirror.Index(5), mirror.Index(1 << 40)
	full := store.Message{Seq: 300, Flags: 1, Priority: 9, Expires: 1 << 40, Deliveries: 3, MayWait: true,
		Address: []byte("address"), Props: []byte("properties"), Body: []byte("body")}
	attachments := []amqp.Attachment{{ID: 7, Body: []byte("replicated")}}
	replicated := store.Message{Seq: 301, BodyID: 7, Body: []byte("replicated")}
	f.Add(encode(prev, []store.Message{{Seq: 6}, full, replicated}).b)
	f.Add(encode(prev, []store.Message{{Seq: 6, Kind: store.KindLoss}}).b)
	f.Add([]byte{1, byte(store.KindLoss) << kindShift, store.FlagTimed, 0, 0, 0, 0}) // no node encodes a loss like this
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := parseEntries(nil, b, attachments, prev, last)
		if err != nil {
			return
		}
		sent := encode(prev, list)
		defer sent.release()
		again, err := parseEntries(nil, sent.b, sent.buf.Attachments(), prev, last)
		if err != nil || len(again) != len(list) {
			t.Fatalf("%d entries became %d: %v", len(list), len(again), err)
		}
		for i := range list {
			m, w := &again[i], &list[i]
			if m.Seq != w.Seq || m.Flags != w.Flags&^store.FlagTransient || m.Priority != w.Priority ||
				m.Expires != w.Expires || m.Deliveries != w.Deliveries ||
				!bytes.Equal(m.Address, w.Address) || !bytes.Equal(m.Props, w.Props) ||
				!bytes.Equal(m.Body, w.Body) || m.Kind != w.Kind || m.BodyID != w.BodyID || m.MayWait != w.MayWait {
				t.Errorf("%+v became %+v", w, m)
			}
		}
	})
}
