package amqp

import (
	"math"
	"testing"
)

func TestTextAndCount(t *testing.T) {
	const none = -1
	for _, c := range []struct {
		value any
		text  string
		count int64
	}{
		{"5", "5", 5}, {int8(5), "5", 5}, {uint8(200), "200", 200}, {int16(5), "5", 5}, {int32(5), "5", 5},
		{uint16(math.MaxUint16), "65535", math.MaxUint16}, {uint32(math.MaxUint32), "4294967295", math.MaxUint32},
		{int64(math.MaxInt64), "9223372036854775807", math.MaxInt64}, {int32(0), "0", 0},
		{int8(-5), "-5", none}, {int64(math.MinInt64), "-9223372036854775808", none},
		{5.0, "5", 5}, {1e15, "1000000000000000", 1e15}, {5.5, "5.5", none}, {1e300, "1e+300", none},
		{-math.MaxFloat64, "-1.7976931348623157e+308", none}, {math.NaN(), "NaN", none}, {math.Inf(1), "+Inf", none},
		{float32(0.1), "0.1", none}, {Decimal{Scale: 2, Value: 150}, "1.5", none},
		{"007", "007", 7}, {"9223372036854775807", "9223372036854775807", math.MaxInt64},
		{"9223372036854775808", "9223372036854775808", none},
		{"", "", none}, {"-1", "-1", none}, {"1x", "1x", none}, {" 1", " 1", none}, {[]byte("5"), "5", none},
		{true, "true", none}, {Timestamp(5), "5", none},
		{nil, "", none}, {Table{{Name: "a", Value: "b"}}, "", none}, {Array{"a"}, "", none},
	} {
		raw := RawTable(AppendTable(nil, Table{{Name: "other", Value: "1"}, {Name: "v", Value: c.value}})[4:])
		scratch := make([]byte, 0, TextMax)
		if got := raw.Text("v", scratch); string(got) != c.text || len(got) > TextMax {
			t.Errorf("Text of %#v: %q, want %q", c.value, got, c.text)
		}
		if n, ok := raw.Count("v"); ok != (c.count != none) || ok && n != c.count {
			t.Errorf("Count of %#v: %d, %v, want %d", c.value, n, ok, c.count)
		}
		if _, ok := raw.Count("missing"); ok || len(raw.Text("missing", scratch)) > 0 {
			t.Errorf("a missing field has a value beside %#v", c.value)
		}
	}
}

func TestFeatures(t *testing.T) {
	for want, headers := range map[Features]Table{
		0:            {{Name: ProducerHeader, Value: "p"}, {Name: "inner", Value: Table{{Name: SequenceHeader}}}},
		Deduplicated: {{Name: "a", Value: Array{"b"}}, {Name: DeduplicationHeader, Value: "a"}},
		Transactional: {
			{Name: SequenceHeader}, {Name: SkipHeader}, {Name: TransactionHeader}, {Name: DeduplicationHeader},
			{Name: "x-death"},
		},
		Sequenced | DeadLettered: {{Name: "x-death"}, {Name: SequenceHeader}},

		Sequenced | Transactional: {{Name: TransactionHeader, Value: "t"}, {Name: SequenceHeader, Value: int32(1)}},
	} {
		m := Compose("", "q", &Properties{Flags: FlagHeaders, Headers: headers}, nil)
		if m.Features != want {
			t.Errorf("%v has the features %b, want %b", headers, m.Features, want)
		}
		m.Release(1)
	}
}
