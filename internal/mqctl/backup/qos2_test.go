package backup_test

import (
	"io"
	"strings"
	"testing"
	"time"

	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// The packet ids of QoS 2 outlast a crash, and a node that has restored their log takes further messages.
func TestPacketIDsOfMQTT(t *testing.T) { bubble.Run(t, testPacketIDsOfMQTT) }

func testPacketIDsOfMQTT(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	const ( // MQTT 3.1.1, with the packet id 7
		connect, connack = "\x10\x0d\x00\x04MQTT\x04\x00\x00\x00\x00\x01c", "\x20\x02\x00\x00"
		present          = "\x20\x02\x01\x00"
		publish, pubrec  = "\x34\x06\x00\x01t\x00\x07", "\x50\x02\x00\x07" // a body of one byte follows
		pubrel, pubcomp  = "\x62\x02\x00\x07", "\x70\x02\x00\x07"
	)
	var addr string
	startWithMQTT := func() *site {
		b := warrentest.Start(bubble.Host{TB: t})
		_, addr, _ = strings.Cut(b.MQTTURL(), "@")
		s := &site{Broker: b, t: t}
		s.api = s.connect(0)
		return s
	}
	exchange := func(sentAndWanted ...string) {
		t.Helper()
		conn, err := bubble.Dial(t, addr)
		must(t, err)
		defer conn.Close()
		must(t, conn.SetDeadline(time.Now().Add(wait.Limit)))
		for rest := sentAndWanted; len(rest) > 0; rest = rest[2:] {
			got := make([]byte, len(rest[1]))
			io.WriteString(conn, rest[0]) // the read notices a failure
			if _, err := io.ReadFull(conn, got); string(got) != rest[1] {
				t.Fatalf("%q is answered with %q: %v", rest[0], got, err)
			}
		}
	}
	s, r := startWithMQTT(), newRepo(t)
	s.queues("q")
	must(t, s.channel().QueueBind("q", "t", "amq.topic", false, nil))
	exchange(connect, connack, publish+"1", pubrec)
	s.Kill()
	s.Restart()
	exchange(connect, present, publish+"1", pubrec) // a repetition
	s.Block()
	exchange(connect, present, pubrel, pubcomp)
	s.Unblock()
	exchange(connect, present, publish+"3", pubrec, pubrel, pubcomp)
	s.awaitReady("q", 2)

	s.api = s.connect(0)
	m := s.backUp(r)
	other := startWithMQTT()
	other.restore(r, m, RestoreOptions{})
	exchange(connect, present, publish+"4", pubrec, pubrel, pubcomp)
	other.awaitReady("q", 3)
	other.expect("q", []int{1, 3, 4})
}
