package kafka_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// An alarm holds batches back, and loses none. Consumers and groups go on.
func TestAlarm(t *testing.T) { bubble.Run(t, testAlarm) }

func testAlarm(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	n := b.Node(0)
	c, reader, leaving := dial(t, n), dial(t, n), dial(t, n)
	p, other := c.create("t", 1), c.create("other", 1)
	c.store(p, "before")
	b.Block()
	unacknowledged := other.produce("sent for good")
	unacknowledged.Acks = 0
	leaving.send(unacknowledged)
	leaving.nc.Close()
	c.send(p.produce("held"))
	await(t, n, "connections", `"state":"blocked"`)
	c.send(p.produce("behind"))
	equal(t, "the records during the alarm", reader.read(p, 0), "before")
	reader.expect(reader.lead("g").commit(p, 1, ""), nil)
	b.Unblock()
	for offset := range int64(2) {
		equal(t, "the offset", produced(c.receive(p.produce())).BaseOffset, 1+offset)
	}
	equal(t, "the records after the alarm", reader.read(p, 1), "held behind")
	equal(t, "the records of a producer that has left", reader.read(other, 0), "sent for good")
}

// At one record a second the rest would take hours. It arrives when the limit is lifted.
func TestRates(t *testing.T) { bubble.Run(t, testRates) }

func testRates(t *testing.T) {
	long.SkipIfShort(t)
	const batches, records = 20, 1000
	n := start(t)
	c, observer := dial(t, n), dial(t, n)
	p := c.create("t", 1)
	req := p.produce(make([]string, records)...)

	api(t, n, "PUT", "vhost-limits/%2F/max-publish-rate", `{"value": 1}`)
	c = dial(t, n)
	for range batches {
		c.send(req)
	}
	await(t, n, "connections", `"state":"throttled"`)
	equal(t, "the rate holds batches back", observer.offsetAt(p, latest) <= records, true)
	api(t, n, "DELETE", "vhost-limits/%2F/max-publish-rate", "")
	for i := range int64(batches) {
		equal(t, "the offset", produced(c.receive(req)).BaseOffset, i*records)
	}

	api(t, n, "PUT", "vhost-limits/%2F/max-deliver-rate", `{"value": 1}`)
	c = dial(t, n)
	count := func(resp kmsg.Response) int {
		equal(t, "the error", errorOf(resp), nil)
		return len(fetched(resp).RecordBatches) / len(req.Topics[0].Partitions[0].Records)
	}
	equal(t, "the batches of the first Fetch", count(c.ask(p.awaitRecords(0))), 1)
	equal(t, "the batches of the next Fetch", count(c.ask(p.fetch(records))), 0)
	equal(t, "the batches of another connection", count(dial(t, n).ask(p.fetch(records))), 0)
	c.send(p.awaitRecords(records))
	api(t, n, "DELETE", "vhost-limits/%2F/max-deliver-rate", "")
	equal(t, "the batches without the limit", count(c.receive(p.fetch(0))), batches-1)
}

func TestLimitsOfAVHost(t *testing.T) { bubble.Run(t, testLimitsOfAVHost) }

func testLimitsOfAVHost(t *testing.T) {
	long.SkipIfShort(t)
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	c.store(p, strings.Repeat("x", 10_000))
	api(t, n, "PUT", "vhost-limits/%2F/max-bytes", `{"value": 1}`)
	wait.Until(t, "the vhost is full", func() bool { return errorOf(c.ask(p.produce("x"))) == kerr.KafkaStorageError })
	c.read(p, 0)
	c.expect(c.lead("g").commit(p, 1, ""), nil) // consumers must be able to go on
	api(t, n, "DELETE", "vhost-limits/%2F/max-bytes", "")
	wait.Until(t, "the vhost has room", func() bool { return errorOf(c.ask(p.produce("x"))) == nil })

	const queues = 3
	api(t, n, "PUT", "vhost-limits/%2F/max-queues", `{"value": `+strconv.Itoa(queues)+`}`)
	c.expect(topic{name: "wide"}.create(queues), kerr.PolicyViolation)
	c.expect(p.grow(queues+1), kerr.PolicyViolation)
	equal(t, "the topics", c.topics(), "t")

	api(t, n, "PUT", "vhost-limits/%2F/max-connections", `{"value": 1}`)
	dial(t, n).expectRefusal()
}
