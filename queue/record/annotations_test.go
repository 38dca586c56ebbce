package record

import (
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/dedup"
)

// restoredFrom returns the message of a record with the given address and flags, as if it came from the disk.
func restoredFrom(t *testing.T, address []byte, flags uint8) *amqp.Message {
	t.Helper()
	header := amqp.AppendHeader(nil, &amqp.Properties{}, 0)
	m, err := Restore(&store.Message{Flags: flags, Address: address, Props: header, Memory: amqp.NewBuffer(1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Release(1) })
	return m
}

func TestStoredBCC(t *testing.T) {
	long, longest := strings.Repeat("x", 256), strings.Repeat("y", 255)
	many := slices.Repeat([]string{longest}, 300)
	forged := []string{"\x00trace:t1", "\x00user:SZFeDX1LQC4wF9AQvBwOgw", "\x01\x02t1", "\x00stamp:AAAA"}
	for _, tt := range []struct {
		name       string
		keys, want []string
	}{
		{"one key", []string{"a"}, []string{"a"}},
		{"an empty key is one too", []string{"", "b"}, []string{"", "b"}},
		{"a key that no binding has is left out", []string{long, longest}, []string{longest}},
		{"the log's limit holds", many, many[:254]},
		{"no key passes for another annotation", forged, forged},
	} {
		m := amqp.Compose("exchange", "key", &amqp.Properties{}, nil)
		m.SetAnnotations(amqp.Annotations{}.WithBCC(tt.keys))
		rec := Of(m, 1, 0)
		got := restoredFrom(t, rec.Address, rec.Flags)
		if string(got.Address) != string(m.Address) || got.Annotations() != (amqp.Annotations{}).WithBCC(tt.want) ||
			len(rec.Address) > store.AddressMax {
			t.Errorf("%s: got %q and %d keys in %d bytes, want %q and %d keys",
				tt.name, got.Address, len(got.Annotations().BCC()), len(rec.Address), m.Address, len(tt.want))
		}
		m.Release(1)
	}
}

// Whatever KeysFit accepts is stored, beside the longest address and all other annotations.
func TestKeysThatFitAreStored(t *testing.T) {
	name := strings.Repeat("n", 255)
	keys := slices.Repeat([]string{name[:128]}, KeysMax/129) // the length with the most overhead
	m := amqp.Compose(name, name, &amqp.Properties{}, nil)
	defer m.Release(1)
	m.SetAnnotations(amqp.Annotations{}.WithBCC(keys))
	m.SetUser(amqp.NewUserID(name))
	m.SetTrace(name)
	key := dedup.Key{Kind: dedup.Transactional, Scope: 1 << 63, Size: dedup.KeyWindow, Expires: 1 << 62}
	key.PutOwned(m, name[:160]) // the longest system.OwnerName
	rec := Of(m, 1, 0)
	if !KeysFit(keys) || restoredFrom(t, rec.Address, rec.Flags).Annotations() != m.Annotations() {
		t.Error("annotations are lost")
	}
}

// The addresses were written by a version without typed annotations.
func TestLegacyAnnotations(t *testing.T) {
	const key = "\x00stamp:AgEjRWeJq83v/ty6mHZUMhABgCCAoPHCsTQ"
	want := dedup.Key{
		Kind: dedup.Transactional, ID: dedup.Digest{Hi: 0x0123456789abcdef, Lo: 0xfedcba9876543210},
		Scope: dedup.TransactionScope, Size: dedup.KeyWindow, Expires: 1800000000000,
	}
	m := restoredFrom(t, []byte("\x01x\x01k*"+key), 1)
	if string(m.Address) != "\x01x\x01k" || dedup.KeyOf(m) != want || dedup.OwnerOf(m) != "" ||
		m.Annotations().BCC() != nil {
		t.Errorf("got %q with %q", m.Address, m.Annotations())
	}

	const all = "\x01x\x01k\t\x00trace:t1\x1c\x00user:SZFeDX1LQC4wF9AQvBwOgw\x01a\x01b3" + key + ":Ym9iOsOp"
	m = restoredFrom(t, []byte(all), 1)
	same := amqp.Compose("x", "k", &amqp.Properties{}, nil)
	defer same.Release(1)
	same.SetAnnotations(amqp.Annotations{}.WithBCC([]string{"a", "b"}))
	same.SetUser(amqp.NewUserID("ann"))
	same.SetTrace("t1")
	want.PutOwned(same, "bob:é")
	if m.Annotations() != same.Annotations() || dedup.KeyOf(m) != want || dedup.OwnerOf(m) != "bob:é" {
		t.Errorf("got %q, want %q", m.Annotations(), same.Annotations())
	}
}

// splitAnnotations takes any input without a panic, and returns a prefix of it as the address.
func FuzzSplitAnnotations(f *testing.F) {
	f.Add([]byte("\x01x\x01k\x01a\x01b"))
	f.Add([]byte("\x01x\x01k\x04\x02\x01a"))
	f.Add([]byte{})
	f.Add([]byte{255})
	f.Fuzz(func(t *testing.T, stored []byte) {
		for _, flags := range []uint8{flagAnnotations, flagLegacyAnnotations} {
			address, a, _ := splitAnnotations(&store.Message{Address: stored, Flags: flags})
			n := len(address)
			for _, k := range a.BCC() {
				n += 1 + len(k)
			}
			if n > len(stored) || !strings.HasPrefix(string(stored), string(address)) {
				t.Errorf("%q and %q came out of %q", address, a, stored)
			}
		}
	})
}
