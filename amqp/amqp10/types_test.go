package amqp10

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// values has each encoding of each type, with its Go value.
var values = map[string]any{
	"40": nil, "41": true, "42": false, "5601": true, "5600": false,
	"50c8": uint8(200), "60ea60": uint16(60000), "43": uint32(0), "52c8": uint32(200), "7000000100": uint32(256),
	"44": uint64(0), "53c8": uint64(200), "80ffffffffffffffff": uint64(math.MaxUint64),
	"51fe": int8(-2), "61fed4": int16(-300), "54ff": int32(-1), "71fffeee90": int32(-70000),
	"55ff": int64(-1), "818000000000000000": int64(math.MinInt64),
	"723fc00000": float32(1.5), "82c002000000000000": -2.25, "73000020ac": Char('€'),
	"83ffffffffffffffff": Timestamp(-1), "7400000001": Raw{0x74, 0, 0, 0, 1},
	uuid:   UUID(encoded(uuid)[1:]),
	"a000": []byte{}, "b00000000161": []byte("a"), "a10161": "a", "a30161": Symbol("a"), sym("a"): Symbol("a"),
	str(strings.Repeat("a", 256)): strings.Repeat("a", 256),

	"45": []any{}, "c00100": []any{}, "c003024041": []any{nil, true}, list("45"): []any{[]any{}},

	list(str(strings.Repeat("a", 252))): []any{strings.Repeat("a", 252)}, // the largest narrow list
	list(str(strings.Repeat("a", 253))): []any{strings.Repeat("a", 253)},

	"c10100": Map{}, mapOf("41", "40", "41", "42"): Map{{true, nil}, {true, false}},
	"005301 00a30161 41": Described{uint64(1), Described{Symbol("a"), true}},
	list("005301 40"):    []any{Described{uint64(1), nil}},
	"e0 04 02 54 01ff":   Array{int32(1), int32(-1)}, "e0 02 02 41": Array{true, true}, "e0 01 00": Array{},
	"e0 06 01 005301 50 07": Array{uint8(7)}, "f0 ( 00000001 c0 02 01 41 )": Array{[]any{true}},
}

func TestDecodeAndAppend(t *testing.T) {
	for notation, want := range values {
		if got, err := Decode(encoded(notation)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %#v, %v", notation, got, err)
		}
		again := Append([]byte("kept"), want)[4:]
		if a, ok := want.(Array); ok {
			want = []any(a)
		}
		if got, err := Decode(again); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: appended as %x, which is %#v, %v", notation, again, got, err)
		}
	}
	for want, v := range map[string]any{
		"f0 ( 00000001 b1 00000001 'a' )": []string{"a"}, "f0 ( 00000000 b3 )": Symbols{}, "40": Raw(nil),
		"005324 45": &Accepted{},
	} {
		if got := Append(nil, v); !bytes.Equal(got, encoded(want)) {
			t.Errorf("%#v: got %x, want %s", v, got, want)
		}
	}
}

func TestInvalidValues(t *testing.T) {
	nested := func(levels int) string {
		return strings.Repeat("d0 ( 00000001 ", levels) + "40" + strings.Repeat(" )", levels)
	}
	for notation, want := range map[string]error{
		"57": codeError(0x57), "c003015700": codeError(0x57), "e0020157": codeError(0x57), "0000": codeError(0),
		"00": errTruncated, "005301": errTruncated, "c000": errTruncated, "c0020241": errTruncated,
		"b0ffffffff": errTruncated, "d0 ( ffffffff 40 )": errTruncated, "c00301a105": errTruncated,
		"f0 ( ffffffff 50 00 )": errTruncated,
		"c003014141":            errExcess, "e00401500102": errExcess, "c1020141": errOddMap,
		"f0 ( ffffffff 40 )": errEmptiness, "f0 ( 00000400 40 )": nil,
		list("f0 ( 00000400 40 )", "f0 ( 00000400 45 )"): errEmptiness,
		nested(maxDepth): nil, nested(maxDepth + 1): errDepth,
		strings.Repeat("005301", maxDepth) + "40": nil, strings.Repeat("005301", maxDepth+1) + "40": errDepth,
	} {
		if _, err := Decode(encoded(notation)); err != want {
			t.Errorf("%.60s: got %v, want %v", notation, err, want)
		}
	}
	for notation := range values {
		for b := encoded(notation); len(b) > 0; {
			b = slices.Clip(b[:len(b)-1])
			if _, err := Decode(b); err == nil {
				t.Errorf("%x is valid, although it is only the start of %s", b, notation)
			}
		}
	}
}

// The checker and cut agree on the end of a valid value, and its Go value survives another encoding.
func FuzzDecode(f *testing.F) {
	for notation := range values {
		f.Add(encoded(notation))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		b = slices.Clip(b)
		check := newChecker(len(b))
		rest, err := check.value(b, 0)
		if _, after := cut(b); err != nil {
			return
		} else if len(after) != len(rest) {
			t.Fatalf("%d bytes are left, or %d", len(rest), len(after))
		}
		v, _ := Decode(b)
		first := Append(nil, v)
		v, err = Decode(first)
		if err != nil || !bytes.Equal(Append(nil, v), first) {
			t.Fatalf("%x became %#v, %v", first, v, err)
		}
	})
}
