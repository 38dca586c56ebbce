package chunk

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// These bytes are on users' disks.
const (
	goldenHeader = "01" + "e807" + "02" + "80d095ffbc31" + "b960" + "8001" + "03" +
		"00000000000000070100" + "00000000000000070504"
	goldenEntry = "040e02" + "0178016b" + "003c000000000000000000020000" + "6869"
)

func TestGolden(t *testing.T) {
	h := Header{Format: AMQP091, Offset: 1000, Count: 2, Time: 1_700_000_000_000, Position: 12345, Size: 128, Before: 3}
	producers := []Producer{{ID: 7, Stored: seqset.Ranges{{From: 1, To: 1}, {From: 5, To: 9}}}}
	b := AppendHeader(nil, &h, append(producers, Producer{ID: 8}))
	if hex.EncodeToString(b) != goldenHeader {
		t.Errorf("header %x", b)
	}
	got, rest, err := ParseHeader(b)
	list, listErr := ParseProducers(rest)
	if got != h || !reflect.DeepEqual(list, producers) || err != nil || listErr != nil {
		t.Errorf("parsed as %+v, %v; %v, %v", got, err, list, listErr)
	}

	m := amqp.Compose("x", "k", &amqp.Properties{}, []byte("hi"))
	defer m.Release(1)
	b = AppendEntry(nil, m)
	if hex.EncodeToString(b) != goldenEntry || len(b) > EntrySize(m) {
		t.Errorf("entry %x", b)
	}
	var e Entry
	if rest, ok := e.Parse(b); !ok || len(rest) > 0 || !reflect.DeepEqual(e, Entry{m.Address, m.Header, m.Body}) {
		t.Errorf("parsed as %q, %t", e, ok)
	}
}

// Any bytes are refused, or mean something that is written and read again without a change.
func FuzzChunk(f *testing.F) {
	for _, seed := range []string{goldenHeader, goldenEntry + goldenEntry} {
		b, _ := hex.DecodeString(seed)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var e Entry
		rest, ok := e.Parse(b)
		if ok && !bytes.HasSuffix(b, bytes.Join([][]byte{e.Address, e.Header, e.Body, rest}, nil)) {
			t.Fatalf("entry %q", e)
		}
		h, rest, err := ParseHeader(b)
		if err != nil {
			return
		}
		list, _ := ParseProducers(rest)
		again, rest, err := ParseHeader(AppendHeader(nil, &h, list))
		if listAgain, _ := ParseProducers(rest); err != nil || again != h || !reflect.DeepEqual(listAgain, list) {
			t.Fatalf("%+v, %v came back as %+v, %v: %v", h, list, again, listAgain, err)
		}
	})
}
