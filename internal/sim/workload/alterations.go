package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// A definition is what alterations changes about its queue.
type definition struct {
	Name, Type string
	Arguments  struct {
		Priorities int `json:"x-max-priority"`
		MaxBytes   int `json:"x-max-length-bytes"`
	}
}

// alterations: a queue is renamed, altered and converted under its clients. It keeps its messages and their order, and
// always has one of the definitions that were asked for. In the end it may become a stream.
func alterations(e *Env) {
	const queue = "altered" // later an alias
	if e.Replicated {
		e.mirror("renamed", "^altered")
	} else {
		e.mirror("renamed", "^altered-[0246]") // the other names take the mirrors away
	}
	e.declare(queue, nil)
	e.declareExchange(queue, "fanout", Object{}, queue)
	e.produce(queue, e.anyProtocol(queue), never)
	e.produce(queue, amqp091(queue, "", func(_ history.Message, p *amqp.Publishing) { p.Priority = 1 }), never)
	toStream := oneIn(2)
	if !toStream {
		e.promise(history.Promise{
			Source: queue, Order: history.UnlessMarked, Repeats: e.repeats(history.Any), Settles: true,
		})
		time.AfterFunc(oneOf(0, rand.N(time.Minute)), func() { e.Read(queue) }) // no backlog: the API knows no alias
	} else if oneIn(2) { // a consumer goes on across the conversion, and the stream has what it has missed
		e.promise(history.Promise{Source: queue})
		go e.consume(queue, false, nil, func(d amqp.Delivery) error {
			e.recordDelivery(history.Delivered, queue, d)
			pause(100 * time.Millisecond)
			return d.Ack(false)
		})
	} else {
		e.promise(history.Promise{Source: queue, Order: history.Strict, Repeats: e.repeats(history.Any), Offsets: true})
	}
	e.Awaited["the alterations"] = true
	go func() {
		a := alterer{Env: e}
		a.read()
		for step := 0; step < 8 && e.Phase == Faults; step++ {
			pause(4 * time.Second)
			a.change(a.now.next(step))
		}
		for toStream && a.now.Type != "stream" {
			pause(2 * time.Second)
			next := a.now
			next.Type, next.Arguments.Priorities = "stream", 0
			a.change(next)
		}
		delete(e.Awaited, "the alterations")
		if toStream {
			e.readStream(queue, queue)
		}
	}()
}

// next returns another definition.
func (d definition) next(step int) definition {
	switch k := rand.N(4); {
	case k == 0:
		d.Name = fmt.Sprint("altered-", step)
	case k == 1 && d.Type == "classic":
		d.Type, d.Arguments.Priorities = "quorum", 0
	case k == 1:
		d.Type = "classic"
	case k == 2 && d.Type == "classic":
		d.Arguments.Priorities = (d.Arguments.Priorities + 1) % 3
	default:
		d.Arguments.MaxBytes = 1<<30 + step
	}
	return d
}

type alterer struct {
	*Env
	now   definition
	asked []definition
}

func (a *alterer) change(next definition) {
	arguments := Object{"x-max-priority": next.Arguments.Priorities, "x-max-length-bytes": next.Arguments.MaxBytes}
	for name, value := range arguments {
		if value == 0 {
			arguments[name] = nil
		}
	}
	a.asked = append(a.asked, a.now, next)
	_, err := a.Call("PATCH", "queues/%2F/"+a.now.Name,
		Object{"name": next.Name, "type": next.Type, "arguments": arguments, "cancel_consumers": true})
	a.Notef("the queue is changed to %v: error %.100v", next, err)
	a.read()
	if !slices.Contains(a.asked, a.now) || err == nil && !a.Failures && a.now != next {
		a.Fail(fmt.Errorf("atomic: the queue is %v after the change to %v", a.now, next))
	}
}

// read asks any node for the definition. A node that is cut off has an earlier one.
func (a *alterer) read() {
	var found []definition
	for a.Get("queues?columns=name,type,arguments", &found) != nil {
		pause(time.Second)
	}
	found = slices.DeleteFunc(found, func(d definition) bool { return !strings.HasPrefix(d.Name, "altered") })
	if len(found) != 1 {
		a.Fail(fmt.Errorf("atomic: the altered queues are %v", found))
	}
	a.now = found[0]
}
