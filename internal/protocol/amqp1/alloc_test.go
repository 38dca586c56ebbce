//go:build !race

package amqp1_test

import (
	"encoding/binary"
	"runtime"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/warrentest"
)

// skip reads frames without allocating, until n of them were of the type.
func (p *peer) skip(typ amqp10.Descriptor, n int) {
	for n > 0 {
		head, err := p.in.Peek(amqp10.FrameOverhead + 3)
		if err != nil {
			p.t.Fatal(err)
		}
		if amqp10.Raw(head[amqp10.FrameOverhead:]).Type() == typ {
			n--
		}
		p.in.Discard(int(binary.BigEndian.Uint32(head)))
	}
}

// A message allocates nothing on its way from a sender to a receiver, with its outcomes on both links.
func TestNoAllocationPerMessage(t *testing.T) {
	long.SkipIfShort(t)
	const perBatch, batches = 500, 40
	n := warrentest.Start(t).Node(0)
	p := connect(t, n)
	q := p.declare("q")
	sender, receiver := connect(t, n).sender(""), connect(t, n).receiver(q)
	receiver.send(receiver.flow(1 << 30))
	message := append(section(properties, []any{"id", nil, q, "subject", "/queues/answers"}),
		append(section(application, object("colour", "red")), section(value, strings.Repeat("x", 200))...)...)
	var publishes, settlements [2 * batches][]byte
	for i := range publishes {
		for range perBatch {
			publishes[i] = append(publishes[i], frame(0, amqp10.Encode(sender.transfer()), message)...)
		}
		settlements[i] = frame(0, amqp10.Encode(&amqp10.Disposition{
			Role: true, First: uint32(i * perBatch), Last: amqp10.Some(uint32((i+1)*perBatch - 1)), Settled: true,
			State: amqp10.Encode(&amqp10.Accepted{}),
		}))
	}
	var before, after runtime.MemStats
	for i := range publishes {
		if i == batches { // the earlier batches fill the pools
			runtime.ReadMemStats(&before)
		}
		sender.write(publishes[i])
		receiver.skip(amqp10.TypeTransfer, perBatch)
		receiver.write(settlements[i])
	}
	runtime.ReadMemStats(&after)
	if each := float64(after.Mallocs-before.Mallocs) / (perBatch * batches); each > 0.25 {
		t.Errorf("%.2f allocations for each message", each)
	}
}
