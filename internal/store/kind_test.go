package store

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"
)

const testSalt = 0x0102030405060708

// encodeOne returns the record of m in queue 7, and a footer with that record.
func encodeOne(m Message) (record, footer []byte) {
	f := &file{salt: testSalt}
	w := encoder{f: f, at: dataStart, off: dataStart, footer: &f.footer}
	w.message(7, &op{m: m})
	return w.buf, f.footer.b
}

// decodeOne returns the message in a record, and what recovery learns from the record's footer.
func decodeOne(t *testing.T, record, footer []byte) (m Message, listed Timed) {
	t.Helper()
	var h header
	if !h.parse(record, testSalt) {
		t.Fatalf("the header of %x is invalid", record)
	}
	h.message(record[recordHeader:h.size()], &m)
	if err := eachFooter(footer, dataStart, func(e *entry) { listed = e.timed() }); err != nil {
		t.Fatal(err)
	}
	return m, listed
}

// The bytes were written by a version whose records had no kind.
func TestStoredKinds(t *testing.T) {
	for kind, want := range map[Kind]struct{ record, footer string }{
		KindDedup: {"080706057052a9e30c000000fae3497407000000000000000900000000000000" +
			"11000000000000400100000000000000626f647900000000", "6107090801004034"},
		KindProgress: {"08070605fc1b05800c000000aa9fdb2707000000000000000900000000000000" +
			"11000000000000400200000000000000626f647900000000", "6107090802004034"},
	} {
		record, footer := encodeOne(Message{Seq: 9, Kind: kind, Body: []byte("body"), format11: true})
		if hex.EncodeToString(record) != want.record || hex.EncodeToString(footer) != want.footer {
			t.Errorf("kind %d is stored as %x with the footer %x, want %v", kind, record, footer, want)
		}
		m, listed := decodeOne(t, record, footer)
		if m.Kind != kind || m.Expires != 0 || m.Flags != 0 || listed != (Timed{Seq: 9, Kind: kind}) {
			t.Errorf("kind %d is read as %+v, and listed as %+v", kind, m, listed)
		}
	}
}

// No expiry time makes a message a changelog record.
func TestKindIsNotExpiry(t *testing.T) {
	list := []Message{{Kind: KindDedup}, {Kind: KindProgress, Deliveries: 3}}
	for expires := range int64(kinds) + 2 {
		list = append(list,
			Message{Expires: expires},
			Message{Expires: expires, Flags: FlagTimed},
			Message{Expires: expires, Flags: FlagTimed, Deliveries: 3},
			Message{Expires: expires, Flags: FlagTimed, Address: []byte{0, 0}})
	}
	for _, want := range list {
		want.Seq, want.Body = 9, []byte("body")
		want.Address, want.Props = append([]byte{}, want.Address...), []byte{}
		record, footer := encodeOne(want)
		got, listed := decodeOne(t, record, footer)
		if !reflect.DeepEqual(got, want) || listed != (Timed{9, want.Expires, want.Kind}) {
			t.Errorf("%+v is read as %+v, and listed as %+v", want, got, listed)
		}
	}
}

// Recovery seals a file with the footer that its writer would have made. Release 0.1.0 could not read one with kinds.
func TestScanKeepsTheFormat(t *testing.T) {
	for _, format11 := range []bool{true, false} {
		for kind := range kinds {
			record, want := encodeOne(Message{Seq: 9, Kind: kind, ID: EntryID{2, 5}, format11: format11})
			var h header
			var got footer
			h.parse(record, testSalt)
			yieldRecord(&h, record[:h.size()], reference{}, dataStart, nil, got.add)
			if !bytes.Equal(got.b, want) {
				t.Errorf("kind %d, format 11 %v: the footer is %x, want %x", kind, format11, got.b, want)
			}
		}
	}
}
