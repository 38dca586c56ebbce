package recordbatch

import (
	"math/rand/v2"
	"testing"
)

// The records repeat a value that is larger than the window of gzip.
func TestFilterKeepsTheCodec(t *testing.T) {
	value, records := make([]byte, 100_000), make([]Record, 10)
	rand.NewChaCha8([32]byte{}).Read(value)
	for i := range records {
		records[i] = Record{Delta: i, Value: value}
	}
	for name, b := range packed(build(records...)) {
		got, _, err := b.Filter(func(r *Record) bool { return r.Delta > 0 })
		if err != nil {
			t.Fatal(name, err)
		}
		count := 0
		err = got.Each(func(*Record) bool { count++; return true })
		if err != nil || count != 9 || got.compression() != b.compression() || name == "zstd" && len(got) > 2*len(b) {
			t.Errorf("%s: codec %d, %d records, %d bytes from %d, %v",
				name, got.compression(), count, len(got), len(b), err)
		}
	}
}
