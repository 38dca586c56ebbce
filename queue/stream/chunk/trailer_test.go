package chunk

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// These bytes are on users' disks. The hash is the check value of CRC-32C.
const goldenTrailer = "08" + "00000000e3069283" + "03" + "010170ac02" + "02016307" + "f57b15fe"

func TestGoldenTrailer(t *testing.T) {
	header := AppendHeader(nil, &Header{Format: Stream, Offset: 5}, nil)
	sequence := AppendTracking(nil, TrackingRecord{Key{Sequence, "p", ""}, 300})
	want := Trailer{
		Filter:   NewFilter([]uint32{Hash([]byte("123456789")), Hash(nil)}),
		Back:     3,
		Tracking: AppendTracking(sequence, TrackingRecord{Key{Offset, "c", ""}, 7}),
	}
	b := AppendTrailer([]byte("before"), header, &want)[len("before"):]
	if hex.EncodeToString(b) != goldenTrailer {
		t.Errorf("trailer %x", b)
	}
	if got, err := ParseTrailer(header, b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("parsed as %+v: %v", got, err)
	}
	both := slices.Concat(header, b)
	for i := range both {
		both[i] ^= 0x10
		if _, err := ParseTrailer(both[:len(header)], both[len(header):]); err == nil {
			t.Errorf("damage to byte %d of header and trailer is not noticed", i)
		}
		both[i] ^= 0x10
	}
	for n := range b {
		if _, err := ParseTrailer(header, b[:n]); err == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}

// Only the zero Trailer of Format AMQP091 has no bytes: chunks were written like that before there were trailers.
func TestEmptyTrailer(t *testing.T) {
	for _, tt := range []struct {
		format  Format
		trailer Trailer
		empty   bool
	}{
		{AMQP091, Trailer{}, true},
		{AMQP091, Trailer{Back: 1}, false},
		{AMQP091, Trailer{Tracking: AppendTracking(nil, TrackingRecord{})}, false},
		{Stream, Trailer{}, false},
	} {
		header := AppendHeader(nil, &Header{Format: tt.format}, nil)
		b := AppendTrailer(nil, header, &tt.trailer)
		if got, err := ParseTrailer(header, b); err != nil || len(b) == 0 != tt.empty ||
			fmt.Sprint(got) != fmt.Sprint(tt.trailer) {
			t.Errorf("%+v: %x, parsed as %+v: %v", tt, b, got, err)
		}
	}
}

func TestFilter(t *testing.T) {
	for _, tt := range []struct {
		values []string
		size   int
	}{
		{[]string{"", ""}, 0},
		{[]string{"a", "a"}, hashSize},
		{[]string{"d", "", "b", "a", "d"}, 4 * hashSize},
	} {
		var hashes []uint32
		for _, v := range tt.values {
			hashes = append(hashes, Hash([]byte(v)))
		}
		f := NewFilter(hashes)
		for _, v := range []string{"", "a", "b", "c", "d", "e"} {
			if got := f.Has(Hash([]byte(v))); got != slices.Contains(tt.values, v) || len(f) != tt.size {
				t.Errorf("filter %x of %q: has %q: %t", f, tt.values, v, got)
			}
		}
	}
	if zero := []byte("\xab\x9b\xe0\x9b"); Hash(zero) != 1 {
		t.Errorf("a value whose checksum is 0 has the hash %d", Hash(zero))
	}
}

func TestParseTracking(t *testing.T) {
	for _, want := range []TrackingRecord{
		{Key{Offset, "", ""}, 0}, {Key{Offset, "c", "user"}, 1},
		{Key{Sequence, strings.Repeat("r", 255), ""}, math.MaxUint64},
	} {
		b := AppendTracking(nil, want)
		if got, rest, ok := ParseTracking(append(b, "rest"...)); !ok || got != want || string(rest) != "rest" {
			t.Errorf("%v came back as %v, rest %q, %t", want, got, rest, ok)
		}
		for n := range b {
			if _, _, ok := ParseTracking(b[:n]); ok {
				t.Errorf("the first %d bytes of %v are accepted", n, want)
			}
		}
	}
}

// Any bytes with a correct checksum are refused, or mean something that is written and read again without a change.
func FuzzTrailer(f *testing.F) {
	seed, _ := hex.DecodeString(goldenTrailer)
	f.Add(seed[:len(seed)-4])
	f.Add([]byte("\x03abc\x00"))
	header := []byte{byte(Stream)}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := ParseTrailer(header, binary.BigEndian.AppendUint32(bytes.Clone(b), checksum(header, b)))
		if err != nil {
			return
		}
		again, err := ParseTrailer(header, AppendTrailer(nil, header, &got))
		if err != nil || !reflect.DeepEqual(again, got) || len(got.Filter)%hashSize != 0 {
			t.Fatalf("%+v came back as %+v: %v", got, again, err)
		}
		got.Filter.Has(1)
		for m, rest, ok := ParseTracking(got.Tracking); ok; m, rest, ok = ParseTracking(rest) {
			if again, _, _ := ParseTracking(AppendTracking(nil, m)); again != m {
				t.Fatalf("%v came back as %v", m, again)
			}
		}
	})
}
