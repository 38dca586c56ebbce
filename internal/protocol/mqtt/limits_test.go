package mqtt_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/warrentest"
)

// During an alarm a PUBLISH that exceeds the room for held publishes stays in the socket.
func TestAlarmDefersALargePublish(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	d, p := connect(t, b.Node(0), options{}), message("t", "", 1)
	const size = 48 << 20 // more than the buffers of a socket
	p.ID = 1
	raw := append(p.AppendHead(nil, mqttclient.V5, size), make([]byte, size)...)
	b.Block()
	d.SetWriteDeadline(time.Now().Add(time.Second / 2))
	n, err := d.Write(raw)
	equal(t, "the write is stuck", errors.Is(err, os.ErrDeadlineExceeded), true)
	b.Unblock()
	d.SetWriteDeadline(time.Time{})
	_, err = d.Write(raw[n:])
	must(t, err)
	d.expect(mqttclient.TypePuback)
}

// A client that does not acknowledge has few copies of large retained messages in its queue.
func TestLargeRetainedMessagesAreCopiedOneByOne(t *testing.T) {
	bubble.Run(t, testLargeRetainedMessagesAreCopiedOneByOne)
}

func testLargeRetainedMessagesAreCopiedOneByOne(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d, body := connect(t, n, options{Resume: true, ClientID: "d", Expiry: 60,
		Properties: number(mqttclient.ReceiveMaximum, 1)}), strings.Repeat("x", 300<<10)
	for _, topic := range []string{"r/1", "r/2", "r/3", "r/4", "r/5"} {
		d.publish(retained(topic, body, 1))
	}
	d.subscribe(1, "r/+")
	d.ping()
	q, err := channel(t, n).QueueDeclarePassive("mqtt-subscription-dqos1", true, false, false, false, nil)
	must(t, err)
	equal(t, "at most one copy waits", q.Messages <= 1, true)
	for _, topic := range []string{"r/1", "r/2", "r/3", "r/4", "r/5"} {
		equal(t, "the topic", string(d.receive().Topic), topic)
	}
}

func TestDurableQueueType(t *testing.T) { bubble.Run(t, testDurableQueueType) }

func testDurableQueueType(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.durable_queue_type = quorum")).Node(0)
	d := connect(t, n, persistent("d"))
	d.subscribe(1, "t")
	d.publish(message("t", "1", 1))
	d.gets("t=1 1")
	_, q := api(t, n, "GET", queuePath("dqos1"), "")
	equal(t, "the type", q["type"], any("quorum"))
}
