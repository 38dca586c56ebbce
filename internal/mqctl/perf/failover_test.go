package perf

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// TestProbesExpire checks that the messages that AwaitServing leaves in the queues are persistent and expire: otherwise
// queues that are measured as idle would have a message each.
func TestProbesExpire(t *testing.T) {
	b := appendProbe(nil, "q")
	at := bytes.Index(b, []byte{0, 60, 0, 0}) // class of the content header, and its weight
	if at < 0 {
		t.Fatalf("no content header in %q", b)
	}
	size := binary.BigEndian.Uint32(b[at-4:])
	p, err := amqp.ParseProperties(b[at:][:size])
	if err != nil || p.DeliveryMode != 2 || p.Expiration != probeExpires {
		t.Errorf("properties %+v, %v", p, err)
	}
}
