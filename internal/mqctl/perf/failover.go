package perf

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// IdlePrefix is the prefix of the queues that DeclareIdleQueues declares, as in Config.Queue.
const IdlePrefix = "perf-idle"

// DeclareIdleQueues declares n durable, empty queues and leaves them in the broker. The declarations are distributed
// over all addresses: queue i is declared at the address that Run uses for producer i and consumer i.
func DeclareIdleQueues(ctx context.Context, e Endpoint, n int, args ...amqp.Field) error {
	for i := range e.Addrs {
		c, err := dialChannel(ctx, e, i)
		if err != nil {
			return err
		}
		defer c.drop()
		if err := c.declareIdle((n-i+len(e.Addrs)-1)/len(e.Addrs), true, i, len(e.Addrs), args); err != nil {
			return err
		}
	}
	return nil
}

const (
	confirmSilence = 3 * time.Second // time without any confirm after which unconfirmed messages are published again
	probeExpires   = "10000"         // ms; then the queues are empty again
)

// AwaitServing publishes a persistent message to each of the queues of DeclareIdleQueues, and returns when every queue
// has confirmed one. Unconfirmed messages are published again. All messages expire after 10 seconds.
func AwaitServing(ctx context.Context, e Endpoint, n int) error {
	c, err := dialChannel(ctx, e, 0)
	if err != nil {
		return err
	}
	defer c.drop()
	if _, err := call[*amqp.ConfirmSelectOk](c, 1, &amqp.ConfirmSelect{}); err != nil {
		return err
	}
	var to []int // queue of each publish, by number
	first := 0   // index of the first unconfirmed publish in to
	served, left := make([]bool, n), n
	for left > 0 {
		var b []byte
		for q, ok := range served {
			if !ok {
				to = append(to, q)
				b = appendProbe(b, idleName(q))
			}
		}
		wrote := make(chan error, 1)
		go func() { // ends when everything is written, or when the connection fails
			_, err := c.nc.Write(b)
			wrote <- err
		}()
		err := c.answers(&first, func(i int, ok bool) bool {
			if q := to[i]; ok && !served[q] {
				served[q] = true
				left--
			}
			return left > 0
		})
		if err != nil {
			c.nc.Close()
		}
		if err := errors.Join(err, <-wrote); err != nil {
			return fmt.Errorf("%d of %d queues have confirmed nothing: %w", left, n, err)
		}
	}
	return nil
}

func appendProbe(b []byte, queue string) []byte {
	b = amqp.AppendMethod(b, 1, &amqp.BasicPublish{RoutingKey: queue})
	p := amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagExpiration, DeliveryMode: 2, Expiration: probeExpires}
	b = amqp.AppendFrame(b, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &p, 1))
	return amqp.AppendFrame(b, amqp.FrameBody, 1, []byte{'x'})
}

// answers calls f for each publish that is confirmed or refused, until f returns false or no reply arrives for a while.
// first is the number of the first publish, from 0, that is not covered by a multiple confirm.
func (c *conn) answers(first *int, f func(i int, ok bool) bool) error {
	for {
		c.nc.SetReadDeadline(time.Now().Add(confirmSilence))
		kind, _, payload, err := c.next()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
		if kind == amqp.FrameHeartbeat {
			continue
		}
		tag, multiple, _, known := amqp.ParseSettle(payload)
		id := amqp.PeekMethod(payload)
		if kind != amqp.FrameMethod || !known || id != amqp.IDBasicAck && id != amqp.IDBasicNack {
			return unexpected(kind, payload)
		}
		from := int(tag) - 1
		if multiple {
			from, *first = *first, int(tag)
		}
		for i := from; i < int(tag); i++ {
			if !f(i, id == amqp.IDBasicAck) {
				return nil
			}
		}
	}
}
