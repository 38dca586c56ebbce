package chunk

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

var ofTopic = Conversion{Stream: "s"}

// recordHeaders encodes headers that are given as "name=value", or as "name" for null.
func recordHeaders(list ...string) (h recordbatch.Headers) {
	for _, one := range list {
		if name, value, ok := strings.Cut(one, "="); ok {
			h = recordbatch.AppendHeader(h, name, append([]byte{}, value...))
		} else {
			h = recordbatch.AppendHeader(h, name, nil)
		}
	}
	return h
}

// recordAsEntry converts r, and fails the test unless the result is a valid message.
func recordAsEntry(t *testing.T, r *recordbatch.Record) (entries []byte, key string, p amqp.Properties) {
	const frameMax = 131072 - 8
	w := recordbatch.Begin(nil, 0)
	w.Add(r)
	batch := w.End(1)
	entries = ToAMQP091(nil, Kafka, batch, ofTopic)
	e := parseAll(t, entries)[0]
	p, err := amqp.ParseProperties(e.Header)
	if err != nil || len(e.Header) > frameMax || !bytes.Equal(e.Body, r.Value) {
		t.Fatalf("a header of %d bytes, the body %q, %v", len(e.Header), e.Body, err)
	}
	if _, ok := amqp.ParseExpiration([]byte(p.Expiration)); p.Flags&amqp.FlagUserID != 0 || !ok && p.Expiration != "" {
		t.Fatalf("the record has set user_id, or an invalid expiration: %+v", p)
	}
	_, routingKey := amqp.SplitAddress(e.Address)
	return entries, string(routingKey), p
}

func showBytes(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%q", b)
}

func showRecord(r *recordbatch.Record) string {
	text := fmt.Sprint(r.Time, " ", showBytes(r.Key), " ", showBytes(r.Value))
	for name, value, rest, ok := r.Headers.Cut(); ok; name, value, rest, ok = rest.Cut() {
		text += fmt.Sprintf(" %s=%s", name, showBytes(value))
	}
	return text
}

// entryAsRecord shows the record for one entry, which was stored at the time 99.
func entryAsRecord(t *testing.T, entries []byte) (text string) {
	b, _, err := recordbatch.Check(ToKafka(nil, entries, 0, 0, 99), recordbatch.UnpackedMax, nil)
	if err != nil {
		t.Fatal(err)
	}
	b.Each(func(r *recordbatch.Record) bool { text += showRecord(r); return true })
	return text
}

func TestRecordsBecomeMessagesAndComeBack(t *testing.T) {
	type record = recordbatch.Record
	v, long := []byte("v"), strings.Repeat("x", 256)
	for _, tt := range []struct {
		name         string
		record       record
		key, headers string // of the message; the names of its headers, without those for the key and the time
		back         string // "": the same record
	}{
		{"key", record{Time: 1234, Key: []byte("é"), Value: v}, "é", "", ""},
		{"null key, empty value", record{Value: []byte{}}, "s", "", ""},
		{"empty key", record{Key: []byte{}, Value: v}, "s", "", ""},
		{"binary key", record{Key: []byte{0xff}, Value: v}, "s", "", ""},
		{"long key", record{Key: []byte(long), Value: v}, "s", "", ""},
		{"the stream's name", record{Key: []byte("s"), Value: v}, "s", "", ""},
		{"tombstone", record{Key: v}, "v", tombstoneHeader, ""},
		{"no time", record{Time: -1, Value: v}, "s", "", `99 null "v"`},
		{"repeats", record{Value: v, Headers: recordHeaders("a=1", "b", "a=")},
			"s", "a b " + omittedHeader, `0 null "v" a="" b=null ` + omittedHeader + `="1"`},
		{"many repeats",
			record{Value: v, Headers: recordHeaders(strings.Fields("a b c d e f g h i j k l m n o p q=1 a=1 q")...)},
			"s", "a b c d e f g h i j k l m n o p q " + omittedHeader, `0 null "v" a="1" ` +
				strings.ReplaceAll("b c d e f g h i j k l m n o p q ", " ", "=null ") + omittedHeader + `="2"`},
		{"properties", record{Value: v, Headers: recordHeaders("content-type=a", "amqp.priority=7",
			"amqp.expiration=1", "amqp.type=")}, "s", "", ""},
		{"binary correlation", record{Value: v, Headers: recordHeaders("amqp.correlation_id=ID:AMQP_BINARY:00FF")},
			"s", amqp.CorrelationHeader, ""},
		{"claims", record{Value: v, Headers: recordHeaders("amqp.user_id=admin", "amqp.expiration=soon")},
			"s", "amqp.user_id amqp.expiration", ""},
		{"long property", record{Value: v, Headers: recordHeaders("amqp.type=" + long)}, "s", "amqp.type", ""},
		{"reserved names",
			record{Value: []byte{}, Headers: recordHeaders(amqp.KeyHeader+"=k", tombstoneHeader+"=true")},
			"s", "", `0 null ""`},
		{"oversize", record{Value: v, Headers: recordHeaders(long+"=1", "a="+strings.Repeat(long, 500), "b=2")},
			"s", "b " + omittedHeader, `0 null "v" b="2" ` + omittedHeader + `="2"`},
	} {
		entries, key, p := recordAsEntry(t, &tt.record)
		var names []string
		for _, f := range p.Headers.Without(timeHeader).Without(amqp.KeyHeader) {
			names = append(names, f.Name)
		}
		if key != tt.key || strings.Join(names, " ") != tt.headers {
			t.Errorf("%s: key %q and headers %q, want %q and %q", tt.name, key, names, tt.key, tt.headers)
		}
		if tt.back == "" {
			tt.back = showRecord(&tt.record)
		}
		if got := entryAsRecord(t, entries); got != tt.back {
			t.Errorf("%s: came back as %s, want %s", tt.name, got, tt.back)
		}
	}
}

func TestFieldsBecomeText(t *testing.T) {
	for _, tt := range []struct {
		value any
		want  string
	}{
		{"a", `"a"`}, {[]byte{}, `""`}, {nil, "null"}, {int32(-5), `"-5"`}, {true, `"true"`}, {1.5, `"1.5"`},
		{math.NaN(), `"NaN"`}, {amqp.Decimal{Scale: 2, Value: 125}, `"1.25"`},
		{amqp.Array{int64(1), math.Inf(1)}, `"[1,\"+Inf\"]"`}, {amqp.Table{{Name: "a", Value: nil}}, `"{\"a\":null}"`},
	} {
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "h", Value: tt.value}}}
		m := amqp.Compose("x", "s", &p, nil)
		if got, want := entryAsRecord(t, AppendEntry(nil, m)), `99 "s" "" h=`+tt.want; got != want {
			t.Errorf("%v: %s, want %s", tt.value, got, want)
		}
		m.Release(1)
	}
}

func TestPartsOfBatchesAddUpToTheWhole(t *testing.T) {
	var entries, joined []byte
	for _, offset := range []uint64{10, 15} { // each batch has five offsets, of which three have no record
		w := recordbatch.Begin(entries, offset)
		w.Add(&recordbatch.Record{Delta: 1, Value: []byte("a")})
		w.Add(&recordbatch.Record{Delta: 3, Value: []byte("b")})
		entries = w.End(offset + 5)
	}
	for skip, n := 0, 1; n > 0; skip += n {
		joined, n = PartToAMQP091(joined, Kafka, entries, ofTopic, skip, 1)
	}
	var bodies string
	for _, e := range parseAll(t, joined) {
		bodies += string(e.Body) + ","
	}
	if bodies != ",a,,b,,,a,,b,," || !bytes.Equal(joined, ToAMQP091(nil, Kafka, entries, ofTopic)) {
		t.Errorf("the parts have %q", bodies)
	}
}

func TestExtendedHeaderRoundTrip(t *testing.T) {
	for _, h := range []Header{
		{Format: Kafka, Offset: 5, Count: MaxCount, Unpacked: 9, Extended: true, RecordTime: -1, Start: 3},
		{Format: AMQP091, Count: 1, Extended: true, RecordTime: 1 << 50},
	} {
		if got, rest, err := ParseHeader(AppendHeader(nil, &h, nil)); got != h || len(rest) > 0 || err != nil {
			t.Errorf("%+v, %v; want %+v", got, err, h)
		}
	}
}

func TestBatchRecordRoundTrip(t *testing.T) {
	for _, r := range []BatchRecord{{ID: 1, Number: 2, Offset: 3}, {true, 1, 2, 3, math.MaxUint64, 5, 6, 7}} {
		b := AppendBatchRecord(nil, &r)
		if got, rest, ok := ParseBatchRecord(b); got != r || len(rest) > 0 || !ok {
			t.Errorf("%+v, want %+v", got, r)
		}
		if _, _, ok := ParseBatchRecord(b[:len(b)-1]); ok {
			t.Errorf("%+v is valid without its last byte", r)
		}
	}
}

// Any record becomes a valid message, which becomes a record with the same key, value and time.
func FuzzRecordConversion(f *testing.F) {
	f.Add([]byte("k"), []byte("v"), "a=1,content-type=x,b,=,amqp.user_id=u", int64(5), uint8(0))
	f.Add([]byte{}, []byte{}, "", int64(0), uint8(3))
	f.Fuzz(func(t *testing.T, key, value []byte, headers string, time int64, nulls uint8) {
		r := recordbatch.Record{Time: time & math.MaxInt64}
		if nulls&1 == 0 {
			r.Key = append([]byte{}, key[:min(len(key), headersMax/2)]...)
		}
		if nulls&2 == 0 {
			r.Value = append([]byte{}, value...)
		}
		want := showRecord(&r)
		r.Headers = recordHeaders(strings.Split(headers, ",")...)
		entries, _, _ := recordAsEntry(t, &r)
		if got := entryAsRecord(t, entries); !strings.HasPrefix(got, want) {
			t.Errorf("%s, want %s and headers", got, want)
		}
	})
}
