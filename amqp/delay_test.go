package amqp

import (
	"math"
	"testing"
)

func TestDelay(t *testing.T) {
	for _, tt := range []struct {
		v    any
		want int64
		ok   bool
	}{
		{int32(5000), 5000, true},
		{int8(7), 7, true},
		{uint32(math.MaxUint32), math.MaxUint32, true},
		{int64(-5000), 0, true},
		{"5000", 5000, true},
		{"-1", 0, true},
		{1.9, 1, true},
		{float32(2.5), 2, true},
		{math.Inf(-1), 0, true},
		{int64(MaxExpiration), MaxExpiration, true},
		{int64(MaxExpiration + 1), 0, false},
		{math.Inf(1), 0, false},
		{math.NaN(), 0, false},
		{"5s", 0, false},
		{"", 0, false},
		{true, 0, false},
		{nil, 0, false},
		{Array{int32(1)}, 0, false},
	} {
		h := RawTable(AppendTable(nil, Table{{"other", int32(1)}, {DelayHeader, tt.v}})[4:])
		if ms, ok := h.Delay(); ms != tt.want || ok != tt.ok {
			t.Errorf("%T %v: got %d %v, want %d %v", tt.v, tt.v, ms, ok, tt.want, tt.ok)
		}
	}
	if ms, ok := RawTable(nil).Delay(); ms != 0 || !ok {
		t.Errorf("no header: got %d %v", ms, ok)
	}
}

func TestAppendElapsedHeader(t *testing.T) {
	header := func(headers Table) []byte {
		p := Properties{Flags: FlagContentType | FlagHeaders | FlagPriority, ContentType: "t", Headers: headers}
		return AppendHeader(nil, &p, 7)
	}
	a, z := Field{"a", "x"}, Field{"z", true}
	for _, tt := range []struct{ from, to Table }{
		{Table{a, {DelayHeader, "1500"}, z}, Table{a, {DelayHeader, int32(-1500)}, z}},
		{Table{{DelayHeader, int64(1 << 31)}}, Table{{DelayHeader, int64(-1 << 31)}}},
		{Table{a}, Table{a, {DelayHeader, int32(0)}}},
	} {
		if got := AppendElapsedHeader([]byte("b"), header(tt.from)); string(got) != "b"+string(header(tt.to)) {
			t.Errorf("%v becomes %q, want %q", tt.from, got[1:], header(tt.to))
		}
	}
}
