package commit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/brokertest"
	"github.com/warrenmq/warren/queue/system"
)

// The transactions lose their leader between the messages and the decision.
func TestAtomicDecisionIsRepeated(t *testing.T) {
	for outage, want := range map[time.Duration]error{30 * time.Second: nil, 2 * decisionTimeout: ErrUnknown} {
		brokertest.Run(t, nil, func(r brokertest.Rig) {
			s, err := r.VHost.OpenSystemQueue(broker.TransactionsQueue)
			r.Must(err)
			q, m := s.Queue, r.Sender.Compose("both", "", &amqp.Properties{}, []byte("1"))
			c := atomicCommit{name: system.NewAtomicName("ann"), transactions: s}
			c.parts = append(c.parts, system.NewAtomicPart(m, c.name))
			defer c.parts[0].Release(1)
			r.Must(c.prepare(r.Context()))
			q.Follow(nil)
			storage := r.VHost.Broker().Logs.Storage(q.Number())
			storage.Recovered = true
			defer time.AfterFunc(outage, func() { q.Lead(storage) }).Stop()
			if err := c.decide(r.Context()); err != want {
				r.Errorf("after %v: got %v, want %v", outage, err, want)
			}
			synctest.Wait()
			if got := r.Drain("a", "b"); got != map[error]string{nil: "1|1", ErrUnknown: "|"}[want] {
				r.Errorf("the queues have %s", got)
			}
		})
	}
}
