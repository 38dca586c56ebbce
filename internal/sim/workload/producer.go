package workload

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
)

// A sender publishes messages without waiting, and then calls confirm for those that the broker confirms.
type sender func(batch []history.Message, confirm func(history.Message)) error

// A protocol is a way to publish.
type protocol struct {
	name string
	port int
	open func(net.Conn) (sender, error)
}

// anyProtocol returns one of the ways to publish to a queue.
func (e *Env) anyProtocol(queue string) protocol {
	choices := []protocol{amqp091("", queue, nil)}
	if e.Has("amqp1_0") {
		choices = append(choices, amqp10(queue))
	}
	if e.Has("stomp") {
		choices = append(choices, stomp(queue))
	}
	return oneOf(choices...)
}

// A retry says which messages a producer sends again.
type retry int

const (
	never retry = iota
	unconfirmed
	confirmedToo // now and then, as if a confirm had been lost
)

// A producer numbers its messages, and ends with its first confirmed batch of the Recovery.
type producer struct {
	*Env
	source, name string
	attempts     []int // by number, less one
}

func (e *Env) newProducer(source, protocol string) *producer {
	p := &producer{Env: e, source: source, name: fmt.Sprint(protocol, "-", e.producers)}
	e.producers++
	e.Awaited[p.name] = true
	return p
}

// next returns n new messages, and records that they are sent.
func (p *producer) next(n int) (batch []history.Message) {
	for range n {
		p.attempts = append(p.attempts, 0)
		batch = append(batch, p.attempt(len(p.attempts)))
	}
	return batch
}

// attempt is like next, for a message that has a number.
func (p *producer) attempt(number int) history.Message {
	m := history.Message{Producer: p.name, Number: number, Attempt: p.attempts[number-1]}
	p.attempts[number-1]++
	p.record(history.Sent, p.source, m)
	return m
}

// repeat calls step at random times, until it fails, or a call that has begun in the Recovery succeeds.
func (p *producer) repeat(step func() error) error {
	for last := false; !last; {
		pause(oneOf(5*time.Millisecond, 100*time.Millisecond, 1500*time.Millisecond))
		last = p.Phase >= Recovery
		if err := step(); err != nil {
			return err
		}
	}
	delete(p.Awaited, p.name)
	return nil
}

// produce starts a producer.
func (e *Env) produce(source string, with protocol, retries retry) (name string) {
	p := e.newProducer(source, with.name)
	var batch []history.Message // not confirmed
	confirm := func(m history.Message) {
		e.record(history.Confirmed, source, m)
		batch = slices.DeleteFunc(batch, func(other history.Message) bool { return other.ID == m.ID })
		if e.misbehaves(300) {
			e.Provoke()
		}
	}
	go e.connect(p.name, with.port, func(conn net.Conn) error {
		send, err := with.open(conn)
		if err != nil {
			return err
		}
		return p.repeat(func() error {
			switch {
			case retries != never && len(batch) > 0:
				for i, m := range batch {
					batch[i] = p.attempt(m.Number)
				}
			case retries == confirmedToo && len(p.attempts) > 0 && oneIn(4):
				batch = append(batch, p.attempt(1+rand.N(len(p.attempts))))
			default:
				batch = p.next(1 + rand.N(5))
				if retries == confirmedToo && oneIn(2) { // while the first attempt is under way
					batch = append(batch, p.attempt(batch[0].Number))
				}
			}
			if e.misbehaves(30) {
				time.AfterFunc(rand.N(3*time.Millisecond), func() { conn.Close() })
			}
			err := send(slices.Clone(batch), confirm)
			if err != nil && !e.Failures && retries == never {
				e.Fail(fmt.Errorf("error: nothing has failed, and %s gets this for %s: %w", p.name, source, err))
			}
			return err
		})
	})
	return p.name
}
