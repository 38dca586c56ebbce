package store

import (
	"bytes"
	"errors"
	"testing"
)

// A tape is a File that accepts only appending writes, and fails one of them.
type tape struct {
	File
	data   []byte
	ends   []int // offset after each write
	failAt int   // number of the write that fails, from 1; 0: none
}

var errTape = errors.New("torn tape")

func (t *tape) WriteAt(p []byte, off int64) (int, error) {
	t.ends = append(t.ends, int(off)+len(p))
	if len(t.ends) == t.failAt || int(off) != len(t.data) {
		return 0, errTape
	}
	t.data = append(t.data, p...)
	return len(p), nil
}

func (t *tape) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(t.data).ReadAt(p, off)
}

// bigCommit returns a commit of 3 MiB, with small and large messages, and an empty file on t.
func bigCommit(t *tape) (*commit, *file) {
	ops := make([]op, 2000)
	for i := range ops {
		ops[i].m = Message{Seq: uint64(i + 1), Body: bytes.Repeat([]byte{byte(i)}, 1001)}
	}
	ops[700].m.More = [][]byte{make([]byte, 1<<20+1)}
	t.data = make([]byte, dataStart)
	return &commit{batches: []batch{{q: &Queue{id: 1}, ops: ops}}}, &file{f: t, salt: 77, end: dataStart}
}

func TestLargeCommitIsWrittenInPieces(t *testing.T) {
	var disk tape
	c, f := bigCommit(&disk)
	if err := c.encode(f, new(bodyTable)); err != nil {
		t.Fatal(err)
	}
	from := dataStart
	for _, end := range disk.ends {
		if from/writeMax != (end-1)/writeMax {
			t.Errorf("the write from %d to %d crosses a multiple of writeMax", from, end)
		}
		from = end
	}
	if cap(c.buf) > 2*writeMax {
		t.Errorf("the buffer has %d bytes", cap(c.buf))
	}
	found := 0
	sc := scanner{f: &disk, salt: f.salt, limit: f.off}
	sc.run(func(e *entry) {
		if o := &c.batches[0].ops[found]; e.seq != o.m.Seq || e.off != o.off {
			t.Fatalf("message %d is at %d, want %d at %d", e.seq, e.off, o.m.Seq, o.off)
		}
		found++
	})
	if found != 2000 {
		t.Errorf("%d messages are found", found)
	}
}

func TestNoWriteFollowsAFailedPiece(t *testing.T) {
	disk := tape{failAt: 2}
	c, f := bigCommit(&disk)
	if err := c.encode(f, new(bodyTable)); !errors.Is(err, errTape) || len(disk.ends) != 2 {
		t.Errorf("%v after %d writes", err, len(disk.ends))
	}
}
