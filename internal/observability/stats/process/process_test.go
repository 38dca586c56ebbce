package process

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestRead(t *testing.T) {
	before := Read()
	if before.Resident < 1<<20 || before.Files < 3 || before.FileLimit < before.Files ||
		before.Goroutines < 1 || before.ContextSwitches == 0 {
		t.Errorf("%+v", before)
	}
	var open []*os.File
	for range 10 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, f)
	}
	if now := Read(); now.Files != before.Files+10 {
		t.Errorf("%d files are open, want %d", now.Files, before.Files+10)
	}
	for _, f := range open {
		f.Close()
	}
}

func TestResident(t *testing.T) {
	page := int64(os.Getpagesize())
	for text, want := range map[string]int64{"100 7 3 1 0 2 0\n": 7 * page, "": 0, "1": 0, "1 x": 0} {
		if got := resident(fstest.MapFS{"statm": {Data: []byte(text)}}); got != want {
			t.Errorf("statm %q: %d, want %d", text, got, want)
		}
	}
	if resident(fstest.MapFS{}) != 0 {
		t.Error("something is resident without a statm")
	}
}
