package workload

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// visits: a client with an exclusive queue or a clean session gets each message that is confirmed on any node after its
// subscription, or else loses its connection. A lost message shows as a visitor without progress. The name of a queue
// is taken once, and nothing is left when the visitors have gone. Some visitors share a key, and so their messages.
func visits(e *Env) {
	holders := map[string]int{}
	for range 3 {
		p := e.newProducer("", "visitor")
		go p.repeat(func() error {
			if e.Has("mqtt") && oneIn(2) {
				e.connect(p.name, mqttPort, p.visitMQTT)
			} else {
				e.connect(p.name, amqpPort, func(conn net.Conn) error { return p.visitAMQP(conn, holders) })
			}
			return nil
		})
	}
	e.Finally = append(e.Finally, func() error {
		var queues []struct{ Name string }
		err := e.Get("queues?columns=name&disable_stats=true", &queues)
		for _, q := range queues {
			if strings.Contains(q.Name, "visitor") {
				return fmt.Errorf("final: the queue %s outlives its connection", q.Name)
			}
		}
		return err
	})
}

const sharedKey = "all-visitors"

// visitAMQP competes for one of a few names, and binds its queue to an auto-delete exchange or a lasting one.
func (p *producer) visitAMQP(conn net.Conn, holders map[string]int) error {
	ch, err := openChannel(conn, "guest")
	if err != nil {
		return err
	}
	queue, exchange := "visitor-"+oneOf("a", "b", "c", "d"), oneOf("amq.topic", "visits")
	if _, err := ch.QueueDeclare(queue, false, false, true, false, nil); err != nil {
		return err
	}
	holders[queue]++
	defer func() { holders[queue]-- }()
	if holders[queue] > 1 && !p.Failures { // else the other visitor may not have noticed its end yet
		p.Fail(fmt.Errorf("final: two connections have the exclusive queue %s", queue))
	}
	if exchange == "visits" {
		err = ch.ExchangeDeclare(exchange, "direct", false, true, false, false, nil)
	}
	key := oneOf(p.name, sharedKey)
	err = cmp.Or(err, ch.QueueBind(queue, key, exchange, false, nil))
	deliveries, consumeErr := ch.Consume(queue, "", true, false, false, false, nil)
	if err := cmp.Or(err, consumeErr); err != nil {
		return err
	}
	return p.visit(exchange, key, func() (history.Message, error) {
		d, open := <-deliveries
		if !open {
			return history.Message{}, errors.New("the consumer has ended")
		}
		return history.Parse(d.Body), nil
	})
}

// visitMQTT subscribes in a clean session. QoS 0 promises nothing while nodes fail.
func (p *producer) visitMQTT(conn net.Conn) error {
	c, err := p.openMQTT(conn, p.name, mqttClean)
	if err != nil {
		return err
	}
	qos := uint8(1)
	if !p.Failures && oneIn(2) {
		qos = 0
	}
	key := oneOf(p.name, sharedKey)
	c.send(mqttSubscribe, uint16(1), key, qos)
	if err := c.expect(mqttSuback, 1); err != nil {
		return err
	}
	return p.visit("amq.topic", key, func() (history.Message, error) {
		_, fields, err := c.read()
		if err != nil {
			return history.Message{}, err
		}
		fields = fields[2+len(key):]
		if qos == 1 {
			c.send(mqttPuback, fields[:2])
		}
		return history.Parse(fields[2*qos:]), nil
	})
}

// visit has a few messages published at any nodes, and returns when receive has returned all of them, in order.
func (p *producer) visit(exchange, key string, receive func() (history.Message, error)) error {
	if p.misbehaves(5) {
		p.Provoke()
	}
	batch, ended := p.next(oneOf(1, 3, 8)), false
	defer func() { ended = true }()
	go func() {
		for _, m := range batch {
			p.connectAMQP("the caller of "+p.name, func(ch *amqp.Channel) error {
				if ended {
					return nil
				}
				return amqpSender(ch, exchange, key, nil)([]history.Message{m}, func(history.Message) {})
			})
			pause(oneOf(time.Millisecond, time.Second, 4*time.Second))
		}
	}()
	for due := batch; len(due) > 0; {
		switch m, err := receive(); {
		case err != nil:
			return err
		case m.Producer != p.name:
		case m.Number > due[0].Number:
			p.Fail(fmt.Errorf("lost: %s got %v before %v", p.name, m.ID, due[0].ID))
		case m.Number == due[0].Number:
			due = due[1:]
		}
	}
	return nil
}
