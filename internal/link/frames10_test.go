package link

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// frame10 returns a frame with a performative and a payload.
func frame10(c amqp10.Composite, payload string) []byte {
	b := append(amqp10.AppendFrame(nil, amqp10.FrameAMQP, 0, c), payload...)
	amqp10.SetFrameSize(b, len(b))
	return b
}

// serve10 plays a broker that attaches a source, and answers the first flow with frames.
func serve10(nc net.Conn, properties amqp10.Map, frames []byte) {
	defer nc.Close()
	head := make([]byte, amqp10.FrameOverhead)
	for {
		if _, err := io.ReadFull(nc, head); err != nil {
			return
		}
		var body []byte
		if string(head[:4]) != "AMQP" {
			body = make([]byte, binary.BigEndian.Uint32(head)-amqp10.FrameOverhead)
			io.ReadFull(nc, body)
		}
		var answer []byte
		switch kind := amqp10.Raw(body).Type(); {
		case string(head) == amqp10.SASLHeader:
			offer := &amqp10.SASLMechanisms{SASLServerMechanisms: amqp10.Symbols{"ANONYMOUS"}}
			answer = amqp10.AppendFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, offer)
		case string(head) == amqp10.ProtocolHeader:
			answer = head
		case kind == amqp10.TypeSASLInit:
			answer = amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, new(amqp10.SASLOutcome))
		case kind == amqp10.TypeOpen:
			answer = frame10(&amqp10.Open{ChannelMax: 1, Properties: properties}, "")
		case kind == amqp10.TypeBegin:
			answer = frame10(&amqp10.Begin{RemoteChannel: amqp10.Some[uint16](0), IncomingWindow: 1, HandleMax: 1}, "")
		case kind == amqp10.TypeAttach:
			var a amqp10.Attach
			a.Decode(body)
			a.Role, a.InitialDeliveryCount = false, amqp10.Some[uint32](0)
			answer = frame10(&a, "")
		case kind == amqp10.TypeFlow:
			answer, frames = frames, nil
		case kind == amqp10.TypeEnd:
			return
		}
		if len(answer) > 0 {
			go nc.Write(slices.Clone(answer)) // ends with nc
		}
	}
}

// open10 connects to serve10.
func open10(t *testing.T, properties amqp10.Map, frames []byte) *Conn10 {
	d := Dialer{Local: func(*URI, parameter.Author) (net.Conn, string, error) {
		near, far := net.Pipe()
		go serve10(far, properties, frames) // ends with the connection
		return near, "", nil
	}}
	c, err := d.Open10(t.Context(), []string{"amqp://"}, "/", "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// TestFrameFilter checks that a broker which breaks the rules ends its connection, with a reason.
func TestFrameFilter(t *testing.T) {
	zero := amqp10.Some[uint32](0)
	first := amqp10.Transfer{DeliveryID: zero, DeliveryTag: []byte{1}, MessageFormat: zero}
	part := first
	part.More = true
	for reason, frames := range map[string][]byte{
		"not valid AMQP 1.0":    frame10(&first, "no sections"),
		"aborted a delivery":    slices.Concat(frame10(&part, "a"), frame10(&amqp10.Transfer{Aborted: true}, "")),
		"max_message_size":      slices.Repeat(frame10(&part, strings.Repeat("x", frameMax/2)), 3),
		"a frame of 1000000":    []byte("\x00\x0f\x42\x40\x02\x00\x00\x00"),
		"frames that nothing":   slices.Repeat(frame10(&first, "\x00\x53\x77\x40"), 2), // the second has no credit
		"unexpected frame":      frame10(new(amqp10.Accepted), ""),
		"nothing has asked for": slices.Repeat(frame10(&amqp10.Flow{NextIncomingID: zero}, ""), 2*allowanceMax),
		"cannot be settled":     frame10(&amqp10.Disposition{Last: amqp10.Some[uint32](rangeMax)}, ""),
		"a:b - why": frame10(
			&amqp10.Detach{Error: amqp10.Encode(&amqp10.Error{Condition: "a:b", Description: "why"})}, ""),
	} {
		c := open10(t, nil, frames)
		r, err := c.Receiver(t.Context(), "q", ReceiverOptions{})
		if err != nil {
			t.Fatal(err)
		}
		c.socket.in.bodyMax = 1 // as for a link with an author; the reader looks only after the flow
		r.Qos(1, 0, false)
		for range r.Consume(t.Context(), 1) { // until the connection fails
		}
		if got := Reason(context.Cause(c.alive)); !strings.Contains(got, reason) {
			t.Errorf("the reason is %q, want %q", got, reason)
		}
	}
}

// TestRepeatedSelector checks that a selector counts as obeyed if the broker repeats it, except in an old RabbitMQ.
func TestRepeatedSelector(t *testing.T) {
	for version, want := range map[string]error{"3.13.7": errNoSelectors, "4.2.5": nil} {
		properties := amqp10.Map{
			{Key: amqp10.Symbol("product"), Value: "RabbitMQ"}, {Key: amqp10.Symbol("version"), Value: version},
		}
		c := open10(t, properties, nil)
		if _, err := c.Receiver(t.Context(), "q", ReceiverOptions{Selector: "a"}); err != want {
			t.Errorf("%s: %v, want %v", version, err, want)
		}
	}
}
