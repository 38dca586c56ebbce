//go:build !race

package mqtt_test

import (
	"bufio"
	"runtime"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/warrentest"
)

// A message allocates nothing on its way from a publisher to a subscriber, with its acknowledgements.
func TestNoAllocationPerMessage(t *testing.T) {
	long.SkipIfShort(t)
	const perBatch, batches = 500, 40
	n := warrentest.Start(t, warrentest.Settings("mqtt.prefetch = 500")).Node(0)
	for qos := range uint8(2) {
		publisher, subscriber := connect(t, n, options{}), connect(t, n, options{})
		subscriber.subscribe(mqttclient.SubscriptionOptions(qos), "a/+")
		p := message("a/b", strings.Repeat("x", 50), qos)
		p.ID, p.Properties = 1, mqttclient.AppendUserProperty(number(mqttclient.MessageExpiry, 600), "colour", "red")
		var publishes []byte
		for range perBatch {
			publishes = append(p.AppendHead(publishes, mqttclient.V5, len(p.Payload)), p.Payload...)
		}
		in, acks := bufio.NewReader(subscriber.Conn), make([]byte, 0, 4*perBatch)
		var before, after runtime.MemStats
		for i := range 2 * batches {
			if i == batches { // the earlier batches fill the pools
				runtime.ReadMemStats(&before)
			}
			publisher.Write(publishes)
			for range perBatch {
				one, err := in.Peek(len(publishes) / perBatch)
				if err != nil {
					t.Fatal(err)
				}
				if qos > 0 {
					acks = append(acks, byte(mqttclient.TypePuback)<<4, 2, one[7], one[8])
				}
				in.Discard(len(one))
			}
			subscriber.Write(acks)
			acks = acks[:0]
		}
		runtime.ReadMemStats(&after)
		if each := float64(after.Mallocs-before.Mallocs) / (perBatch * batches); each > 0.25 {
			t.Errorf("%.2f allocations for each message at QoS %d", each, qos)
		}
		subscriber.leave()
	}
}
