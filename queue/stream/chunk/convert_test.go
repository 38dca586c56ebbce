package chunk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

func simple(message string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)
}

func batch(e StreamEntry) []byte {
	be := binary.BigEndian
	b := be.AppendUint16([]byte{0x80 | byte(e.Compression)<<4}, uint16(e.Count))
	return append(be.AppendUint32(be.AppendUint32(b, uint32(e.Unpacked)), uint32(len(e.Data))), e.Data...)
}

// parseAll returns the entries of Format AMQP091 in b.
func parseAll(t testing.TB, b []byte) (list []Entry) {
	for ok := true; len(b) > 0; {
		var e Entry
		b, ok = e.Parse(b)
		if !ok {
			t.Fatalf("entry %d is malformed", len(list))
		}
		list = append(list, e)
	}
	return list
}

// clientBatches returns the batches in testdata by client and codec. Each file has the entries that an official client
// has published, one batch for each of its codecs. A batch has three messages, with the message-id "m" and the
// application property "n" for their number. The body is "0123456789"; in the second of a compressed batch 7,000 times,
// which needs several blocks.
func clientBatches(t testing.TB) map[string]StreamEntry {
	files, _ := filepath.Glob("testdata/*.entries")
	batches := map[string]StreamEntry{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var e StreamEntry
		for rest, ok := e.Parse(b); ok; rest, ok = e.Parse(rest) {
			codec := [...]string{"none", "gzip", "snappy", "lz4", "zstd"}[e.Compression]
			batches[strings.TrimSuffix(filepath.Base(file), "entries")+codec] = e
		}
	}
	if len(batches) != 3*5+2 { // rstream has only gzip
		t.Fatalf("%d batches", len(batches))
	}
	return batches
}

func TestPartsAddUpToTheWhole(t *testing.T) {
	for name, e := range clientBatches(t) {
		entries := slices.Concat(simple("a"), batch(e), simple("b"))
		var joined []byte
		for skip := range 5 {
			var n int
			joined, n = PartToAMQP091(joined, Stream, entries, plain, skip, 1)
			if n != 1 {
				t.Errorf("%s: part %d has %d messages", name, skip, n)
			}
		}
		if !bytes.Equal(joined, ToAMQP091(nil, Stream, entries, plain)) {
			t.Errorf("%s: the parts differ from the whole", name)
		}
	}
}

func TestClientBatches(t *testing.T) {
	for name, e := range clientBatches(t) {
		list := parseAll(t, ToAMQP091(nil, Stream, batch(e), plain))
		if len(list) != 3 {
			t.Errorf("%s: %d messages", name, len(list))
		}
		for i, got := range list {
			body := "0123456789"
			if i == 1 && e.Compression != None {
				body = strings.Repeat(body, 7000)
			}
			p, err := amqp.ParseProperties(got.Header)
			n, _ := p.Headers.Lookup("n")
			if err != nil || p.MessageID != fmt.Sprint("m", i) || fmt.Sprint(n) != fmt.Sprint(i) ||
				string(got.Body) != body || string(got.Address) != "\x00\x01s" {
				t.Errorf("%s, message %d: %q %+v and %d bytes: %v", name, i, got.Address, p, len(got.Body), err)
			}
		}
	}
}

// The messages of a bad batch keep their offsets, and the entries around it are not affected.
func TestBadBatches(t *testing.T) {
	for fault, spoil := range map[string]func(e *StreamEntry){
		"more messages declared":  func(e *StreamEntry) { e.Count++ },
		"fewer messages declared": func(e *StreamEntry) { e.Count-- },
		"fewer bytes declared":    func(e *StreamEntry) { e.Unpacked-- },
		"cut short":               func(e *StreamEntry) { e.Data = e.Data[:len(e.Data)/2] },
		"no data":                 func(e *StreamEntry) { e.Data = nil },
		"unknown codec":           func(e *StreamEntry) { e.Compression = 7 },
		"other codec":             func(e *StreamEntry) { e.Compression = e.Compression%Zstd + 1 },
	} {
		for name, good := range clientBatches(t) {
			if good.Compression == None && fault == "fewer bytes declared" {
				continue
			}
			bad := good
			spoil(&bad)
			list := parseAll(t, ToAMQP091(nil, Stream, slices.Concat(simple("a"), batch(bad), batch(good)), plain))
			got := ""
			for _, e := range list {
				got += map[bool]string{false: "m", true: "-"}[e.Absent()]
			}
			if want := "m" + strings.Repeat("-", bad.Count) + "mmm"; got != want {
				t.Errorf("%s, %s: got %s, want %s", name, fault, got, want)
			}
		}
	}
}

// A checksum comes after all the declared bytes.
func TestBatchChecksums(t *testing.T) {
	batches := clientBatches(t)
	for name, fromEnd := range map[string]int{"go-1.8.3.gzip": 8, "go-1.8.3.lz4": 4, "go-1.8.3.zstd": 4} {
		e := batches[name]
		e.Data[len(e.Data)-fromEnd]++
		if list := parseAll(t, ToAMQP091(nil, Stream, batch(e), plain)); !list[0].Absent() {
			t.Errorf("%s: a wrong checksum is accepted", name)
		}
	}
}

func TestUnpackingIsBounded(t *testing.T) {
	packed := func(window, size int) []byte {
		var b bytes.Buffer
		w, _ := zstd.NewWriter(&b, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1))
		w.Write(simple(string(make([]byte, size))))
		w.Close()
		return b.Bytes()
	}
	for _, tt := range []struct {
		name     string
		data     []byte
		unpacked int
		absent   bool
	}{
		{"declares much, has little", packed(1<<16, 10), 64 << 20, false},
		{"declares little, has much", packed(1<<16, 8<<20), 10, true},
		{"window too large", packed(2*recordbatch.WindowMax, 1<<18), 4 + 1<<18, true},
	} {
		entry := batch(StreamEntry{Compression: Zstd, Count: 1, Unpacked: tt.unpacked, Data: tt.data})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		e := parseAll(t, ToAMQP091(nil, Stream, entry, plain))[0]
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20 || e.Absent() != tt.absent {
			t.Errorf("%s: %d bytes allocated, absent: %t", tt.name, used, e.Absent())
		}
	}
}

// sample returns 100 entries of Format AMQP091 that come back unchanged from Format Stream.
func sample(p amqp.Properties) (entries []byte) {
	p.Flags, p.DeliveryMode = p.Flags|amqp.FlagDeliveryMode, 2
	for i := range 100 {
		m := amqp.Compose("orders", fmt.Sprint("eu.", i), &p, make([]byte, 100))
		entries = AppendEntry(entries, m)
		m.Release(1)
	}
	return entries
}

var samples = map[string]amqp.Properties{
	"plain": {},
	"headers": {
		Flags: amqp.FlagContentType | amqp.FlagMessageID | amqp.FlagHeaders, ContentType: "application/json",
		MessageID: "order-12345", Headers: amqp.Table{
			{Name: "x-region", Value: "eu"}, {Name: "tenant", Value: "acme"}, {Name: "attempt", Value: int32(1)}},
	},
}

var plain, withSections = Conversion{Stream: "s"}, Conversion{Stream: "s", Sections: true}

func TestConvertThereAndBack(t *testing.T) {
	const before = "kept"
	for name, p := range samples {
		entries := sample(p)
		there := ToStream([]byte(before), entries)
		back := ToAMQP091([]byte(before), Stream, there[len(before):], plain)
		if !bytes.HasPrefix(there, []byte(before)) || string(back) != before+string(entries) {
			t.Errorf("%s came back as %q", name, back)
		}
		for _, how := range []Conversion{plain, withSections} {
			convert := func() { back = ToAMQP091(back[:0], Stream, ToStream(there[:0], entries), how) }
			if n := testing.AllocsPerRun(5, convert); n > 0 {
				t.Errorf("%s: %v allocations", name, n)
			}
		}
	}
}

// Any entries become one valid or absent entry for each offset, and as many in Format Stream again.
func FuzzConvert(f *testing.F) {
	for _, e := range clientBatches(f) {
		f.Add(append(batch(e), simple("a")...))
	}
	f.Fuzz(func(t *testing.T, entries []byte) {
		count := func(b []byte) (messages, unpacked int) {
			var e StreamEntry
			for rest, ok := e.Parse(b); ok; rest, ok = e.Parse(rest) {
				messages, unpacked = messages+e.Count, unpacked+e.Unpacked
			}
			return messages, unpacked
		}
		want, unpacked := count(entries)
		if unpacked > 64<<20 {
			t.Skip()
		}
		converted := ToAMQP091(nil, Stream, entries, withSections)
		list := parseAll(t, converted)
		for _, e := range list {
			_, size, _ := amqp.BodySize(e.Header)
			if _, err := amqp.ParseRawProperties(e.Header); err != nil && !e.Absent() || size != uint64(len(e.Body)) {
				t.Fatalf("%q: %v", e, err)
			}
		}
		if again, _ := count(ToStream(nil, converted)); len(list) != want || again != want {
			t.Fatalf("%d messages became %d, and then %d", want, len(list), again)
		}
	})
}

// An operation is a chunk of 100 messages of 100 bytes.
func BenchmarkConvert(b *testing.B) {
	for name, p := range samples {
		entries := sample(p)
		there := ToStream(nil, entries)
		b.Run("ToStream/"+name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				there = ToStream(there[:0], entries)
			}
		})
		b.Run("ToAMQP091/sections/"+name, func(b *testing.B) {
			b.ReportAllocs()
			for out := []byte(nil); b.Loop(); {
				out = ToAMQP091(out[:0], Stream, there, withSections)
			}
		})
		b.Run("ToAMQP091/"+name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				entries = ToAMQP091(entries[:0], Stream, there, plain)
			}
		})
	}
}

func BenchmarkUnpack(b *testing.B) {
	for name, e := range clientBatches(b) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(e.Unpacked))
			entry, out := batch(e), []byte(nil)
			for b.Loop() {
				out = ToAMQP091(out[:0], Stream, entry, plain)
			}
		})
	}
}
