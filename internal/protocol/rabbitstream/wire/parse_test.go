package wire

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// FuzzParse checks that Parse accepts only frames that their fields fill exactly, and that it does not allocate
// for counts that the frame cannot hold.
func FuzzParse(f *testing.F) {
	for _, seed := range recordedFrames(f) {
		f.Add(seed.frame)
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var c Command
		known := c.Parse(frame)
		if n := len(c.Streams) + len(c.Keys) + len(c.Properties) + len(c.Versions); n > len(frame) {
			t.Fatalf("%d elements in %d bytes", n, len(frame))
		}
		if !known || c.Key == Publish { // whose items are checked later
			return
		}
		if c.Parse(frame[:len(frame)-1]) || c.Parse(append(slices.Clip(frame), 0)) {
			t.Fatal("it is also known with a byte more or less")
		}
	})
}

// Parse accepts all frames that the official clients have sent.
func TestRecordedFrames(t *testing.T) {
	for _, r := range recordedFrames(t) {
		var c Command
		if !c.Parse(r.frame) {
			t.Errorf("%s is unknown: %x", r.title, r.frame)
		}
		var item chunk.Item
		for rest, ok := c.Data, true; c.Key == Publish && (c.Count > 0 || len(rest) > 0); c.Count-- {
			rest, ok = item.Parse(rest, c.Version == 2)
			if !ok || item.Batch && !item.Valid() {
				t.Fatalf("%s has a bad item: %x", r.title, r.frame)
			}
		}
	}
}

type recorded struct {
	title string
	frame []byte // without its size
}

func recordedFrames(t testing.TB) (all []recorded) {
	text, err := os.ReadFile("../../../../testdata/wire/stream-clients.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); words[0] != "#" {
			frame, err := hex.DecodeString(words[2])
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, recorded{words[0] + " " + words[1], frame[SizeBytes:]})
		}
	}
	return all
}
