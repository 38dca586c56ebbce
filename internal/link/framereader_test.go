package link

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/warrenmq/warren/amqp"
)

// TestLongIntegerType checks that the bytes from a broker are unchanged except for the letter L in message headers,
// regardless of how they are split into reads.
func TestLongIntegerType(t *testing.T) {
	frames := func(letter string) (b []byte) {
		b = amqp.AppendMethod(b, 1, &amqp.BasicDeliver{ConsumerTag: "LLL", Exchange: "L"})
		headers := "\x01L" + letter + "LLLLLLLL"
		header := "\x00\x3c\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x4c" + "\xa0\x00" +
			"\x01L" + "\x00\x00\x00" + string(rune(len(headers))) + headers
		b = amqp.AppendFrame(b, amqp.FrameHeader, 1, []byte(header))
		b = amqp.AppendFrame(b, amqp.FrameBody, 1, bytes.Repeat([]byte("L"), 2*readBuffer))
		b = amqp.AppendHeartbeat(b)
		return amqp.AppendFrame(b, amqp.FrameHeader, 1, []byte("L")) // damaged
	}
	sent, want := frames("L"), frames("l")
	for name, in := range map[string]io.Reader{
		"at once":     bytes.NewReader(sent),
		"by halves":   iotest.HalfReader(bytes.NewReader(sent)),
		"one by one":  iotest.OneByteReader(bytes.NewReader(sent)),
		"with an end": iotest.DataErrReader(bytes.NewReader(sent)),
	} {
		got, err := io.ReadAll(newFrameReader(in))
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes of %d are read, %v, or others than were sent", name, len(got), len(want), err)
		}
	}
	if _, err := io.ReadAll(newFrameReader(bytes.NewReader(sent[:len(sent)-1]))); err != io.ErrUnexpectedEOF {
		t.Errorf("where a frame is cut off the error is %v", err)
	}
}
