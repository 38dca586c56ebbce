package panics

import (
	"runtime"
	"strings"
	"testing"
)

func TestPlace(t *testing.T) {
	const reader = " internal/protocol/amqp091.(*conn).frame internal/transport.(*Conn).serve"
	for _, tt := range []struct {
		stack               string // the innermost first
		inParser, inStorage bool
	}{
		{"amqp.ParseMethod" + reader, true, false},
		{"internal/protocol/mqtt/packet.(*Connect).Parse" + reader, true, false},
		{"amqp.ParseTable internal/auth.parseAMQPlain internal/protocol.(*Session).Login" + reader, true, false},
		{"internal/transport.parseProxyHeader", true, false},
		{"amqp.ParseTable queue.(*Queue).step" + reader, false, true},
		{"internal/protocol/stomp.(*conn).AppendDeliveries queue.(*Queue).run" + reader, false, true},
		{"internal/store.(*Queue).Append" + reader, false, true},
		{"mirror/replica.(*Replica).step" + reader, false, true},
		{"amqp.ParseTable internal/broker.Access.Bind" + reader, false, false},
		{"internal/protocol.(*Deliveries).Settle" + reader, false, false},
		{"internal/protocol/mqtt/state.(*Writer).Put" + reader, false, false},
		{"amqp.AppendMethod internal/transport.(*Conn).write" + reader, false, false},
	} {
		p := Panic{frames: []runtime.Frame{{Function: "strings.Repeat"}}}
		for name := range strings.FieldsSeq(tt.stack) {
			p.frames = append(p.frames, runtime.Frame{Function: module + name})
		}
		if p.InParser() != tt.inParser || p.InStorage() != tt.inStorage {
			t.Errorf("%s: in a parser %v, in storage %v", tt.stack, p.InParser(), p.InStorage())
		}
	}
}

func descend(depth int) {
	if depth == 0 {
		panic("secret")
	}
	descend(depth - 1)
}

func TestDescribeSeesTheWholeStack(t *testing.T) {
	defer func() {
		p := Describe(recover())
		if s := p.Stack(); !strings.HasPrefix(s, "panics.descend (panics_test.go:") || !strings.Contains(s, t.Name()) {
			t.Errorf("the stack is %s", s)
		}
		if strings.Contains(p.Error(), "secret") {
			t.Errorf("the value is shown: %v", p)
		}
	}()
	descend(300)
}
