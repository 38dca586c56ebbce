package recordbatch

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var samples = []Record{
	{Time: 500, Key: []byte("k"), Value: bytes.Repeat([]byte("v"), 300)},
	{Delta: 1, Time: 100, Key: []byte{}, Headers: AppendHeader(AppendHeader(nil, "h", nil), "h", []byte{})},
	{Delta: 2, Time: -1, Value: []byte{}},
}

func build(records ...Record) Batch {
	w := Begin(nil, 0)
	for i := range records {
		w.Add(&records[i])
	}
	return w.End(uint64(len(records)))
}

// packed returns b with its records compressed in each way that clients use.
func packed(b Batch) map[string]Batch {
	records := b[HeaderSize:]
	with := func(c compression, data []byte) Batch {
		out := slices.Concat(b[:HeaderSize], data)
		be.PutUint16(out[atAttributes:], uint16(c))
		out.seal()
		return out
	}
	var buf bytes.Buffer
	through := func(w io.WriteCloser) []byte {
		defer buf.Reset()
		w.Write(records)
		w.Close()
		return bytes.Clone(buf.Bytes())
	}
	xerial := []byte(xerialMagic + "\x00\x00\x00\x01\x00\x00\x00\x01")
	for part := range slices.Chunk(records, len(records)/2+1) {
		block := snappy.Encode(nil, part)
		xerial = append(be.AppendUint32(xerial, uint32(len(block))), block...)
	}
	z, _ := zstd.NewWriter(&buf, zstd.WithEncoderConcurrency(1))
	return map[string]Batch{
		"gzip":   with(gzipped, through(gzip.NewWriter(&buf))),
		"snappy": with(snappyBlocks, snappy.Encode(nil, records)),
		"xerial": with(snappyBlocks, xerial),
		"lz4":    with(lz4Frame, through(lz4.NewWriter(&buf))),
		"zstd":   with(zstdFrame, through(z)),
	}
}

func TestCheckUnpacksEveryCodec(t *testing.T) {
	plain := build(samples...)
	size := len(plain) - HeaderSize
	want := Summary{Unpacked: size, Largest: 310, MinTime: 100, MaxTime: 500, Keyless: true}
	for name, b := range packed(plain) {
		if _, s, err := Check(b, size, func() {}); err != nil || s != want {
			t.Errorf("%s: %+v, %v; want %+v", name, s, err, want)
		}
		if _, _, err := Check(b, size-1, func() {}); err != ErrTooLarge {
			t.Errorf("%s, one byte over the limit: %v", name, err)
		}
		for n := HeaderSize; n < len(b); n++ {
			cut := slices.Clone(b[:n])
			cut.seal()
			if _, _, err := Check(cut, size, func() {}); err == nil {
				t.Errorf("%s: %d of %d bytes are valid", name, n, len(b))
			}
		}
	}
}

func TestUnpackingIsBounded(t *testing.T) {
	const limit = 100_000
	for name, b := range packed(build(Record{Value: make([]byte, 4<<20)})) {
		var u unpacker
		_, err := u.unpack(b.compression(), b[HeaderSize:], limit, slices.Clip)
		if err != ErrTooLarge || cap(u.out) > 2*limit {
			t.Errorf("%s: %v with a buffer of %d bytes", name, err, cap(u.out))
		}
	}
}

// Snappy's blocks are unpacked whole.
func TestCheckTakesRecordsInSteps(t *testing.T) {
	records := make([]Record, 40)
	for i := range records {
		records[i] = Record{Delta: i, Value: make([]byte, 100_000)}
	}
	plain := build(records...)
	size := len(plain) - HeaderSize
	for _, name := range []string{"gzip", "lz4", "zstd"} {
		b, steps := packed(plain)[name], 0
		if _, s, err := Check(b, size, func() { steps++ }); err != nil || s.Unpacked != size || steps < 10 {
			t.Errorf("%s: %+v in %d steps, %v", name, s, steps, err)
		}
		if _, s, err := Check(b, size-1, func() {}); err != ErrTooLarge || s.Unpacked != size {
			t.Errorf("%s, one byte over the limit: %+v, %v", name, s, err)
		}
	}
}

func TestCheckRefusesFaults(t *testing.T) {
	good := build(samples...)
	set := func(at int, value ...byte) Batch {
		b := slices.Clone(good)
		copy(b[at:], value)
		b.seal()
		return b
	}
	flipped := slices.Clone(good)
	flipped[100] ^= 1
	for _, tt := range []struct {
		name string
		data []byte
		want error
	}{
		{"nothing", nil, errOneBatch},
		{"two batches", slices.Concat(good, good), errOneBatch},
		{"half a header", good[:30], ErrCorrupt},
		{"cut short", good[:len(good)-1], ErrCorrupt},
		{"checksum", flipped, ErrCorrupt},
		{"format 1", set(atMagic, 1), errFormat},
		{"base offset", set(7, 1), errBaseOffset},
		{"transactional without a producer", set(atAttributes+1, transactional), errSequence},
		{"control", set(atAttributes+1, control), errControl},
		{"delete horizon", set(atAttributes+1, deleteHorizon), errControl},
		{"producer without a sequence number", set(atProducerID, 0), errSequence},
		{"no records", build(), errCount},
		{"count", set(atCount+3, 4), errCount},
		{"last delta", set(atLastDelta+3, 3), errCount},
		{"deltas", build(Record{}, Record{Delta: 2}), errCount},
		{"length of a record", set(HeaderSize, 0), errRecord},
		{"null name of a header", build(Record{Headers: Headers{1, 1}}), errRecord},
	} {
		if _, _, err := Check(tt.data, UnpackedMax, nil); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
		}
	}
	if _, _, err := Check(set(atAttributes+1, 5), UnpackedMax, nil); err == nil {
		t.Error("an unknown codec is valid")
	}
}

func TestBuilderAgreesWithKmsg(t *testing.T) {
	want := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: 2, FirstTimestamp: 500, MaxTimestamp: 500,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 3,
	}
	for _, s := range samples {
		r := kmsg.Record{TimestampDelta64: s.Time - 500, OffsetDelta: int32(s.Delta), Key: s.Key, Value: s.Value}
		if s.Headers != nil {
			r.Headers = []kmsg.Header{{Key: "h"}, {Key: "h", Value: []byte{}}}
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		want.Records = r.AppendTo(want.Records)
	}
	b := build(samples...)
	want.Length, want.CRC = int32(len(b)-atLeaderEpoch), int32(b.checksum())
	if !bytes.Equal(b, want.AppendTo(nil)) {
		t.Errorf("got %x, want %x", b, want.AppendTo(nil))
	}
	var got []Record
	err := b.Each(func(r *Record) bool {
		got = append(got, Record{r.Delta, r.Time, r.Key, r.Value, append(Headers(nil), r.Headers...), nil})
		return true
	})
	if err != nil || !reflect.DeepEqual(got, samples) {
		t.Errorf("read back as %v, %v", got, err)
	}
}

func TestAppendTimeReplacesAllTimes(t *testing.T) {
	b := build(samples...)
	b.SetAppendTime(7)
	var times []int64
	b.Each(func(r *Record) bool { times = append(times, r.Time); return true })
	if _, _, err := Check(b, UnpackedMax, nil); err != nil || !slices.Equal(times, []int64{7, 7, 7}) {
		t.Errorf("times %v, %v", times, err)
	}
}

// A valid batch has the records that it declares, and these make a valid batch again.
func FuzzCheck(f *testing.F) {
	f.Add([]byte(build(samples...)))
	for _, b := range packed(build(samples...)) {
		f.Add([]byte(b))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) >= HeaderSize {
			data = slices.Clone(data)
			Batch(data).seal()
		}
		b, _, err := Check(data, 1<<20, func() {})
		if err != nil {
			return
		}
		w := Begin(nil, 0)
		if err := b.Each(func(r *Record) bool { w.Add(r); return true }); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Check(w.End(b.End()), UnpackedMax, nil); err != nil {
			t.Fatal(err)
		}
	})
}

// Kafka's Java client reads one frame of independent blocks. Anything else would stop its consumers for good.
func TestCheckRefusesLZ4ThatJavaCannotRead(t *testing.T) {
	plain := build(samples...)
	records, header := plain[HeaderSize:], packed(plain)["lz4"][:HeaderSize]
	frame := func(data []byte, options ...lz4.Option) []byte {
		var buf bytes.Buffer
		w := lz4.NewWriter(&buf)
		w.Apply(options...)
		w.Write(data)
		w.Close()
		return buf.Bytes()
	}
	for name, data := range map[string][]byte{
		"no checksum":     frame(records, lz4.ChecksumOption(false)),
		"all options":     frame(records, lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(records)))),
		"two frames":      slices.Concat(frame(records[:100]), frame(records[100:])),
		"legacy frame":    frame(records, lz4.LegacyOption(true)),
		"skippable frame": slices.Concat([]byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}, frame(records)),
	} {
		b := slices.Concat(header, data)
		b.seal()
		if _, _, err := Check(b, UnpackedMax, nil); (err == nil) != (name == "no checksum" || name == "all options") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
