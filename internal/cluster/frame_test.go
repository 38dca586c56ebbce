package cluster

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"
)

// FuzzFrames checks that the frames do not depend on how the bytes are split into reads, that they are those that were
// encoded, and that no input makes the reader panic.
func FuzzFrames(f *testing.F) {
	one := append(appendHeader(nil, Queue, 5), "hello"...)
	f.Add(one)
	f.Add(append(appendHeader(one, heartbeat, 0), one...))
	f.Add(one[:7])
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 1})
	f.Add([]byte{0, 0, 0, 0, byte(kinds)})
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, err := readFrames(bytes.NewReader(data))
		bytewise, err2 := readFrames(iotest.OneByteReader(bytes.NewReader(data)))
		if !bytes.Equal(whole, bytewise) || err.Error() != err2.Error() {
			t.Errorf("at once: %q, %v\nbyte by byte: %q, %v", whole, err, bytewise, err2)
		}
		if !bytes.HasPrefix(data, whole) || err == io.EOF && len(whole) != len(data) {
			t.Errorf("%q is read as %q, %v", data, whole, err)
		}
	})
}

// readFrames reads all frames of r, and returns them encoded again.
func readFrames(r io.Reader) (all []byte, err error) {
	f := newFrameReader(r, 2*readSize)
	defer f.close()
	for {
		k, body, err := f.next()
		if err != nil {
			return all, err
		}
		all = append(appendHeader(all, k, len(body)), body...)
	}
}

// TestFramesAcrossBuffers checks frames at the end of a buffer and frames larger than a buffer, and that retained
// frames are not overwritten.
func TestFramesAcrossBuffers(t *testing.T) {
	var sent []byte
	for i, size := range []int{readSize - 2*headerSize - 2, 0, 10, 3 * readSize, readSize - headerSize, 1} {
		sent = append(appendHeader(sent, Mirror, size), bytes.Repeat([]byte{byte(i + 1)}, size)...)
	}
	f := newFrameReader(bytes.NewReader(sent), MaxFrame)
	defer f.close()
	var got []byte
	var kept [][]byte
	for {
		_, body, err := f.next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		f.b.Retain(1)
		defer f.b.Release(1)
		kept = append(kept, body)
	}
	for _, body := range kept {
		got = append(appendHeader(got, Mirror, len(body)), body...)
	}
	if !bytes.Equal(got, sent) {
		t.Error("the frames are not those that were sent")
	}
}
