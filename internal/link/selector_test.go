package link

import (
	"bytes"
	"io"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/selector"
)

// TestFilter checks that a Filter sees what the client library hides, and headers that are larger than a frame.
func TestFilter(t *testing.T) {
	sel, err := selector.Parse("JMSPriority = 0 OR JMSType = '' OR big LIKE 'x%' OR routing_key = 'yes'")
	if err != nil {
		t.Fatal(err)
	}
	big := amqp.Table{{Name: "big", Value: strings.Repeat("x", frameMax)}}
	cases := []struct {
		key    string
		p      amqp.Properties
		passes bool
	}{
		{"k", amqp.Properties{}, false},
		{"k", amqp.Properties{Flags: amqp.FlagPriority}, true},
		{"k", amqp.Properties{Flags: amqp.FlagType}, true},
		{"k", amqp.Properties{Flags: amqp.FlagHeaders, Headers: big}, true},
		{"k", amqp.Properties{Flags: amqp.FlagPriority, Priority: 1}, false},
		{"yes", amqp.Properties{}, true},
	}
	var sent []byte
	for _, tt := range cases {
		sent = amqp.AppendFrame(sent, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &tt.p, 0))
	}
	c := &Conn{socket: &bufferedConn{in: newFrameReader(bytes.NewReader(sent))}}
	s := c.Filter(sel)
	if got, err := io.ReadAll(c.socket.in); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("%d bytes of %d are read, %v", len(got), len(sent), err)
	}
	for i, tt := range cases {
		if passes, err := s.Passes(&client.Delivery{RoutingKey: tt.key}); passes != tt.passes || err != nil {
			t.Errorf("message %d: %v, %v", i, passes, err)
		}
	}
	if _, err := s.Passes(&client.Delivery{}); err != errOutOfStep {
		t.Errorf("a delivery without a header: %v", err)
	}
}
