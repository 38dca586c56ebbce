package chunk

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func TestParseItem(t *testing.T) {
	const id, message = "\x00\x00\x00\x00\x00\x00\x01\x02", "\x00\x00\x00\x02hi"
	hi := StreamEntry{Count: 1, Unpacked: 2, Data: []byte("hi")}
	for _, tt := range []struct {
		name, filter, entry string // filter is the encoded value; "" for version 1
		want                StreamEntry
		value               string
	}{
		{"simple", "", message, hi, ""},
		{"empty message", "", "\x00\x00\x00\x00", StreamEntry{Count: 1, Data: []byte{}}, ""},
		{"batch", "", "\xb0\x01\x02\x00\x01\x00\x00\x00\x00\x00\x02hi",
			StreamEntry{true, LZ4, 258, 65536, hi.Data}, ""},
		{"filter value", "\x00\x02eu", message, hi, "eu"},
		{"empty filter value", "\x00\x00", message, hi, ""},
		{"null filter value", "\xff\xff", message, hi, ""},
	} {
		b := []byte(id + tt.filter + tt.entry)
		it := Item{Filter: []byte("old"), Batch: true, Compression: Zstd}
		rest, ok := it.Parse(append(b, "rest"...), tt.filter != "")
		if !ok || string(rest) != "rest" || it.ID != 258 || string(it.Filter) != tt.value ||
			string(it.Raw) != tt.entry || !reflect.DeepEqual(it.StreamEntry, tt.want) {
			t.Errorf("%s: %+v, rest %q, %t", tt.name, it, rest, ok)
		}
		for n := range b {
			if _, ok := it.Parse(b[:n:n], tt.filter != ""); ok {
				t.Errorf("%s: the first %d bytes are accepted", tt.name, n)
			}
		}
	}
	if _, ok := new(Item).Parse([]byte(id+"\xff\xfe"+message), true); ok {
		t.Error("a filter value of -2 bytes is accepted")
	}
}

func TestSound(t *testing.T) {
	two := slices.Concat(simple("a"), simple(""))
	for _, tt := range []struct {
		name  string
		codec Compression
		count int
		data  []byte
		want  bool
	}{
		{"as declared", None, 2, two, true},
		{"fewer", None, 3, two, false},
		{"more", None, 1, two, false},
		{"empty", None, 0, nil, false},
		{"bytes left over", None, 2, append(two, 0), false},
		{"batch in a batch", None, 1, batch(StreamEntry{Count: 1, Data: simple("a")}), false},
		{"compressed is not looked at", Gzip, 9, two, true},
		{"compressed and empty", Gzip, 0, two, false},
	} {
		e := StreamEntry{Batch: true, Compression: tt.codec, Count: tt.count, Data: tt.data}
		if got := e.Valid(); got != tt.want {
			t.Errorf("%s: got %t", tt.name, got)
		}
	}
}

// Any bytes are refused, or divided into parts that make them up again.
func FuzzItem(f *testing.F) {
	f.Add(slices.Concat(make([]byte, 8), []byte("\x00\x02eu"), simple("a")), true)
	f.Add(slices.Concat(make([]byte, 8), batch(StreamEntry{Count: 1, Data: simple("a")})), false)
	f.Fuzz(func(t *testing.T, b []byte, filtered bool) {
		var it Item
		rest, ok := it.Parse(b, filtered)
		if !ok {
			return
		}
		before, again := 8, simple(string(it.Data))
		if filtered {
			before += 2 + len(it.Filter)
		}
		if it.Batch {
			again = batch(it.StreamEntry)
			again[0] |= it.Raw[0] & 0x0f // reserved
		}
		if !bytes.Equal(b[before:], slices.Concat(it.Raw, rest)) || !bytes.Equal(again, it.Raw) ||
			it.Valid() && it.Count == 0 {
			t.Fatalf("%+v, rest %q", it, rest)
		}
	})
}

func TestJoinCRC(t *testing.T) {
	data := make([]byte, 300_000)
	rand.NewChaCha8([32]byte{}).Read(data)
	for _, at := range []int{0, 1, 7, 4096, 177_123, len(data) - 1, len(data)} {
		got := JoinCRC(crc32.ChecksumIEEE(data[:at]), crc32.ChecksumIEEE(data[at:]), len(data)-at)
		if want := crc32.ChecksumIEEE(data); got != want {
			t.Errorf("cut at %d: %08x, want %08x", at, got, want)
		}
	}
}
