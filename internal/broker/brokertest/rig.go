// Package brokertest gives a test a vhost with a message log on a simulated disk. It is for the packages that build on
// package broker.
package brokertest

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
)

// A Rig is the vhost "/" of a single node, with a publisher. The fanout exchange "both" leads to the queues "a" and
// "b". The queue "small" refuses a third message.
type Rig struct {
	*testing.T
	VHost  *broker.VHost
	Sender *broker.Sender // of the user "ann", who may do everything
}

// Run calls f in a bubble of package synctest.
func Run(t *testing.T, types []*broker.SystemQueueType, f func(r Rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := Rig{T: t}
		newBuffer := func(size int) store.Buffer { return amqp.NewBuffer(size) }
		log, _, err := store.Open(storetest.New(1), "log", store.Options{SegmentSize: 1 << 20, NewBuffer: newBuffer})
		r.Must(err)
		b := broker.New(broker.Options{
			Log: slog.New(slog.DiscardHandler), Messages: logs.New(log, 1<<20), SystemQueues: types,
		})
		t.Cleanup(func() {
			b.Stop()
			r.Must(log.Close())
		})
		b.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		r.VHost, err = b.AddVHost("/")
		r.Must(err)
		r.Sender = broker.NewSender(broker.Access{VHost: r.VHost, User: b.Users().Root("ann")}, connection.Tap{})
		r.Declare("a")
		r.Declare("b")
		r.Declare("small", "x-max-length", int64(2), "x-overflow", "reject-publish")
		r.Exchange("both", "fanout", "a", "b")
		f(r)
	})
}

// Must ends the test if err is not nil.
func (r Rig) Must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// Declare declares a queue. args are names and values in turn.
func (r Rig) Declare(name string, args ...any) *broker.Queue {
	spec := broker.QueueSpec{Name: name}
	for i := 0; i < len(args); i += 2 {
		spec.Args = append(spec.Args, amqp.Field{Name: args[i].(string), Value: args[i+1]})
	}
	q, _, err := r.VHost.DeclareQueue(spec, nil, nil)
	r.Must(err)
	return q
}

// Exchange declares an exchange, and binds queues to it with the empty key.
func (r Rig) Exchange(name, kind string, queues ...string) {
	r.Must(r.VHost.DeclareExchange(exchange.Spec{Name: name, Type: kind}, nil, func() error { return nil }))
	for _, q := range queues {
		r.Must(r.VHost.Bind(exchange.Binding{Source: name, Destination: q}, nil))
	}
}

// Queue returns a queue that must exist.
func (r Rig) Queue(name string) *broker.Queue {
	q, err := r.VHost.Queue(name, nil)
	r.Must(err)
	return q
}

// Pass lets the simulated clock advance, and waits until all goroutines are idle.
func (Rig) Pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// Drain empties queues, and returns their bodies. Commas separate the bodies, and "|" the queues.
func (r Rig) Drain(queues ...string) string {
	var all []string
	for _, name := range queues {
		var s session
		for more := true; more; {
			var err error
			more, err = r.Queue(name).Get(&s, true)
			r.Must(err)
		}
		all = append(all, strings.Join(s.bodies, ","))
	}
	return strings.Join(all, "|")
}

type session struct {
	queue.Session // for the methods that are not called
	bodies        []string
}

func (s *session) Got(d queue.Delivery, _ bool, _ int) {
	s.bodies = append(s.bodies, string(d.Message.Body))
}
