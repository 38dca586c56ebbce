package workload

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

const amqpPort = 5672

// openChannel logs in, and returns a channel with confirms.
func openChannel(conn net.Conn, user string) (*amqp.Channel, error) {
	c, err := amqp.Open(conn, amqp.Config{
		SASL:  []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: "guest"}},
		Vhost: "/", Heartbeat: oneOf(2*time.Second, time.Minute),
	})
	if err != nil {
		return nil, err
	}
	ch, err := c.Channel()
	if err != nil {
		return nil, err
	}
	return ch, ch.Confirm(false)
}

// connectAMQP is connect for AMQP 0-9-1.
func (e *Env) connectAMQP(client string, session func(*amqp.Channel) error) {
	e.connect(client, amqpPort, func(conn net.Conn) error {
		ch, err := openChannel(conn, "guest")
		if err != nil {
			return err
		}
		return session(ch)
	})
}

// A decorator adds headers or properties to a message. It may be nil.
type decorator func(history.Message, *amqp.Publishing)

// amqp091 publishes with AMQP 0-9-1. The routing key "" stands for the key of each message.
func amqp091(exchange, key string, decorate decorator) protocol {
	return protocol{"amqp091", amqpPort, func(conn net.Conn) (sender, error) {
		ch, err := openChannel(conn, "guest")
		return amqpSender(ch, exchange, key, decorate), err
	}}
}

func amqpSender(ch *amqp.Channel, exchange, key string, decorate decorator) sender {
	return func(batch []history.Message, confirm func(history.Message)) error {
		var answers []*amqp.DeferredConfirmation
		for _, m := range batch {
			p := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: m.Body(), Headers: amqp.Table{"key": m.Key()}}
			if decorate != nil {
				decorate(m, &p)
			}
			answer, err := ch.PublishWithDeferredConfirm(exchange, cmp.Or(key, m.Key()), false, false, p)
			if err != nil {
				return err
			}
			answers = append(answers, answer)
		}
		var err error
		for i, answer := range answers {
			if answer.Wait() {
				confirm(batch[i])
			} else {
				err = errRefused
			}
		}
		return err
	}
}

// consume passes a queue's deliveries to handle, for ever. Each connection gets the present contents of arguments.
func (e *Env) consume(queue string, noAck bool, arguments amqp.Table, handle func(amqp.Delivery) error) {
	prefetch := oneOf(1, 10, 200)
	e.connectAMQP("the consumer of "+queue, func(ch *amqp.Channel) error {
		ch.Qos(prefetch, 0, false) // after an error the next call fails too
		deliveries, err := ch.Consume(queue, "consumer", noAck, false, false, false, arguments)
		if err != nil {
			return err
		}
		for d := range deliveries {
			if err := handle(d); err != nil {
				return err
			}
			if e.misbehaves(100) {
				return errHangUp
			}
		}
		return errors.New("the consumer has ended")
	})
}

func (e *Env) recordDelivery(kind history.Kind, reader string, d amqp.Delivery) (offset int64) {
	offset, _ = d.Headers["x-stream-offset"].(int64)
	m := history.Parse(d.Body)
	if strings.HasPrefix(m.Producer, "amqp091") && (d.Headers["key"] != m.Key() || d.DeliveryMode != amqp.Persistent) {
		e.Fail(fmt.Errorf("changed: %s got %v with delivery mode %d and %v", reader, m.ID, d.DeliveryMode, d.Headers))
	}
	e.Add(history.Event{Kind: kind, Subject: reader, Message: m, Marked: d.Redelivered, Offset: offset})
	return offset
}

// Read records and acknowledges the deliveries of a queue, for ever. The reader has the queue's name.
func (e *Env) Read(queue string) {
	slowness := oneOf(time.Millisecond, 300*time.Millisecond)
	noAck := !e.Failures // a leader that moves repeats the unacknowledged messages, and no others
	e.consume(queue, noAck, nil, func(d amqp.Delivery) error {
		e.recordDelivery(history.Delivered, queue, d)
		if noAck {
			return nil
		}
		if e.Phase == Faults {
			pause(slowness)
		}
		return d.Ack(false)
	})
}

// expect states a promise about a queue, and starts its reader: at once, during the faults, or after them.
func (e *Env) expect(p history.Promise) {
	p.Settles = true
	if oneIn(3) {
		e.ExpectBacklog(p)
		return
	}
	e.promise(p)
	go func() {
		if oneIn(2) {
			pause(20 * time.Second)
		}
		e.Read(cmp.Or(p.Reader, p.Source))
	}()
}

// ExpectBacklog is expect with a reader that begins after the faults. It sees the queue's contents as they are stored.
func (e *Env) ExpectBacklog(p history.Promise) {
	p.Reader = cmp.Or(p.Reader, p.Source)
	e.promise(p)
	e.Backlogs = append(e.Backlogs, p)
	go func() {
		e.await(Drain)
		e.Read(p.Reader)
	}()
}

// expectStream is expect for a stream. Readers begin at its first offset before, during and after the faults.
func (e *Env) expectStream(stream string, p history.Promise) {
	p.Reader, p.Offsets = stream, true
	e.promise(p)
	e.Backlogs = append(e.Backlogs, p)
	go e.readStream(stream, stream)
	if !p.Compacted {
		go e.watchFirstOffset(stream)
	}
	for i := range 2 {
		reader := fmt.Sprint(stream, "'s late reader ", i+1)
		p.Reader = reader
		e.promise(p)
		time.AfterFunc(rand.N(30*time.Second), func() { e.readStream(stream, reader) })
	}
	p.Reader = stream + "'s last reader"
	e.promise(p)
	go func() {
		e.await(Drain)
		e.readStream(stream, p.Reader, stream) // in both names, so that the offsets are compared
	}()
}

// watchFirstOffset starts many readers at the first offset during the faults. All must begin with the same message.
func (e *Env) watchFirstOffset(stream string) {
	var first any
	for ; e.Phase == Faults; pause(300 * time.Millisecond) {
		go e.connectAMQP("a new reader of "+stream, func(ch *amqp.Channel) error {
			ch.Qos(1, 0, false) // after an error the next call fails too
			position := amqp.Table{"x-stream-offset": "first"}
			deliveries, err := ch.Consume(stream, "", false, false, false, false, position)
			if err != nil {
				return nil // the next reader tries again
			}
			offset := (<-deliveries).Headers["x-stream-offset"]
			first = cmp.Or(first, offset)
			if offset != nil && offset != first {
				e.Fail(fmt.Errorf("lost: readers of %s begin at the offsets %v and %v", stream, first, offset))
			}
			return nil
		})
	}
}

func (e *Env) readStream(stream string, readers ...string) {
	position := amqp.Table{"x-stream-offset": "first"}
	e.consume(stream, false, position, func(d amqp.Delivery) error {
		for _, reader := range readers {
			position["x-stream-offset"] = e.recordDelivery(history.Delivered, reader, d) + 1
		}
		return d.Ack(false)
	})
}
