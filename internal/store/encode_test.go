package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
)

// A tape is a File that accepts only appending writes, and fails one of them.
type tape struct {
	machine.File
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
func bigCommit(t *tape, sliceBytes int) (*commit, *file) {
	ops := make([]op, 2000)
	for i := range ops {
		ops[i].m = Message{Seq: uint64(i + 1), Body: bytes.Repeat([]byte{byte(i)}, 1001)}
	}
	ops[700].m.More = [][]byte{make([]byte, 1<<20+1)}
	c := &commit{sliceBytes: sliceBytes}
	for i := range ops {
		ops[i].skip = i%97 == 5
		ops[i].size = uint32(recordSize(&ops[i].m))
		c.bytes += padded(int(ops[i].size))
	}
	c.drops = []uint64{9}
	for i, part := range [][]op{ops[:1], nil, ops[1:1500], ops[1500:]} {
		c.batches = append(c.batches, batch{q: &Queue{id: uint64(i + 1)}, ops: part,
			settles: []Range{{From: 1, To: 1}}})
	}
	t.data = make([]byte, dataStart)
	return c, &file{f: t, salt: 77, end: dataStart}
}

// sliceSizes has a size for one slice, the default, and a size for a slice of each message.
var sliceSizes = []int{4 << 20, writeMax, 1}

func TestLargeCommitIsWrittenInPieces(t *testing.T) {
	for _, sliceBytes := range sliceSizes {
		var disk tape
		c, f := bigCommit(&disk, sliceBytes)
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
		for _, w := range c.workers {
			if cap(w.buf) > 2*writeMax {
				t.Errorf("a buffer has %d bytes", cap(w.buf))
			}
		}
		if sliced := len(c.slices) > 1; sliced != (sliceBytes < c.bytes) {
			t.Errorf("%d slices of %d bytes", len(c.slices), sliceBytes)
		}
	}
}

// The records and the footer list the same, however the commit was cut.
func TestSlicesJoinToOneCommit(t *testing.T) {
	for _, sliceBytes := range sliceSizes {
		var disk tape
		c, f := bigCommit(&disk, sliceBytes)
		if err := c.encode(f, new(bodyTable)); err != nil {
			t.Fatal(err)
		}
		want := []string{fmt.Sprint(typeDrop, 9)}
		for _, b := range c.batches {
			for _, o := range b.ops {
				if !o.skip {
					want = append(want, fmt.Sprint(typeMessage, b.q.id, o.m.Seq, o.off))
				}
			}
			want = append(want, fmt.Sprint(typeSettle, b.q.id))
		}
		var got []string
		list := func(e *entry) {
			if e.typ == typeMessage {
				got = append(got, fmt.Sprint(e.typ, e.queue, e.seq, e.off))
			} else {
				got = append(got, fmt.Sprint(e.typ, e.queue))
			}
		}
		sc := scanner{f: &disk, salt: f.salt, limit: f.off}
		sc.run(list)
		if !slices.Equal(got, want) {
			t.Errorf("slices of %d bytes: the %d records are not the %d expected ones", sliceBytes, len(got), len(want))
		}
		got = nil
		if err := eachFooter(f.footer.b, dataStart, list); err != nil || !slices.Equal(got, want) {
			t.Errorf("slices of %d bytes: the footer is wrong, with %d entries: %v", sliceBytes, len(got), err)
		}
	}
}

func TestNoWriteFollowsAFailedPiece(t *testing.T) {
	for _, sliceBytes := range sliceSizes {
		disk := tape{failAt: 2}
		c, f := bigCommit(&disk, sliceBytes)
		if err := c.encode(f, new(bodyTable)); !errors.Is(err, errTape) || len(disk.ends) != 2 {
			t.Errorf("slices of %d bytes: %v after %d writes", sliceBytes, err, len(disk.ends))
		}
	}
}
