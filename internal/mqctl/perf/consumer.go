package perf

import (
	"context"
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A consumer reads deliveries on its own connection, with one channel per queue unless Config.OneChannel is set.
type consumer struct {
	run     *run
	id      int
	c       *conn
	queues  []int         // the numbers of its queues
	started chan struct{} // closed when the broker has confirmed all consumers

	shared sharedHistogram // for scan.latency

	// Owned by the consumer's goroutine until the end of the run.
	scan scanner
}

// openConsumer connects consumer id and opens its channels, but does not start consuming.
func openConsumer(ctx context.Context, r *run, id int) (*consumer, error) {
	cfg := &r.cfg
	c, err := dial(ctx, cfg.Endpoint, id)
	if err != nil {
		return nil, err
	}
	k := &consumer{run: r, id: id, c: c, started: make(chan struct{})}
	k.scan.ackEvery, k.scan.prefixBytes = cfg.AckEvery, prefixSize(cfg.BodySize)
	k.queues = share(id, cfg.Consumers, cfg.Queues)
	for i, q := range k.queues {
		if cfg.OneChannel && i > 0 {
			k.scan.subs[0].further++
			continue
		}
		ch := k.channelOf(i)
		if err := c.channel(ch); err != nil {
			return nil, err
		}
		if cfg.Prefetch > 0 {
			qos := &amqp.BasicQos{PrefetchCount: uint16(cfg.Prefetch)}
			if _, err := call[*amqp.BasicQosOk](c, ch, qos); err != nil {
				return nil, err
			}
		}
		k.scan.subs = append(k.scan.subs, subscription{queue: cfg.recordedAs(q)})
	}
	return k, nil
}

// channelOf returns the channel of queues[i].
func (k *consumer) channelOf(i int) amqp.ChannelID {
	if k.run.cfg.OneChannel {
		return 1
	}
	return amqp.ChannelID(i + 1)
}

// consume starts consuming, and reads deliveries until the replies to cancel have arrived or the connection fails.
func (k *consumer) consume() error {
	var b []byte
	for i, q := range k.queues {
		b = amqp.AppendMethod(b, k.channelOf(i), &amqp.BasicConsume{
			Queue: k.run.cfg.queueName(q), ConsumerTag: tagOf(q), NoAck: k.scan.ackEvery == 0,
			Arguments: k.run.cfg.consumerArguments(k.id),
		})
	}
	if _, err := k.c.nc.Write(b); err != nil {
		return err
	}
	if err := k.receive(); err != nil {
		return err
	}
	k.scan.ackRest()
	if err := k.sendAcks(); err != nil {
		return err
	}
	return k.closeGracefully()
}

// receive reads and acknowledges deliveries until all subscriptions have ended or the connection fails.
func (k *consumer) receive() error {
	buf := make([]byte, readBuffer)
	have, reported, started := 0, int64(0), false
	for !k.scan.ended() {
		n, err := k.c.nc.Read(buf[have:])
		if n == 0 && err != nil {
			return err
		}
		have += n
		k.scan.now, k.scan.measure = now(), k.run.measure.Load()
		used, err := k.scan.scan(buf[:have])
		if err != nil {
			return err
		}
		if used == 0 && have == len(buf) {
			return fmt.Errorf("perf: a frame of more than %d bytes", len(buf))
		}
		have = copy(buf, buf[used:have])
		k.shared.publish(&k.run.requests, &k.scan.latency)
		if err := k.sendAcks(); err != nil {
			return err
		}
		if d := k.scan.delivered - reported; d > 0 {
			reported = k.scan.delivered
			k.run.delivered.Add(d)
			k.run.outstanding.release(d)
		}
		if !started && k.scan.started() {
			started = true
			close(k.started)
		}
	}
	return nil
}

// closeGracefully closes the channels and then the connection. When it returns, the broker has processed the last
// acknowledgements.
func (k *consumer) closeGracefully() error {
	for i := range k.scan.subs {
		ch := amqp.ChannelID(i + 1)
		if _, err := call[*amqp.ChannelCloseOk](k.c, ch, &amqp.ChannelClose{ReplyCode: 200}); err != nil {
			return err
		}
	}
	return k.c.close()
}

func (k *consumer) sendAcks() error {
	if len(k.scan.acks) == 0 {
		return nil
	}
	_, err := k.c.nc.Write(k.scan.acks)
	k.scan.acks = k.scan.acks[:0]
	return err
}

// cancel asks the broker to cancel the consumers; consume returns after the replies. cancel runs on another goroutine
// than consume.
func (k *consumer) cancel() error {
	var b []byte
	for i, q := range k.queues {
		b = amqp.AppendMethod(b, k.channelOf(i), &amqp.BasicCancel{ConsumerTag: tagOf(q)})
	}
	k.c.nc.SetReadDeadline(time.Now().Add(callTimeout))
	_, err := k.c.nc.Write(b)
	return err
}

func tagOf(queue int) string { return fmt.Sprintf("perf-%d", queue) }
