package broker

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/queue"
)

func TestExpiresSparesImplicitQueues(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		for _, operator := range []bool{false, true} {
			definition := map[string]any{"expires": int64(1000), "max-length": int64(7)}
			must(r.T, r.v.SetPolicy(policy.Policy{Name: "p", Pattern: ".*", Definition: definition}, operator))
		}
		for _, prefix := range implicitPrefixes {
			declareWith(r.T, r.v, prefix+"x")
		}
		declareWith(r.T, r.v, STOMPSubscriptionPrefix+"own", "x-expires", int64(2000))
		r.pass(1500)
		if _, err := r.v.Queue("a", nil); err == nil {
			r.Error("a declared queue has not expired")
		}
		for _, prefix := range implicitPrefixes {
			if set := r.queue(prefix + "x").Resolved().Settings(); set.MaxLength != 7 {
				r.Errorf("%s: the length limit is %d", prefix, set.MaxLength)
			}
		}
		own := r.v.ExplainQueue(r.queue(STOMPSubscriptionPrefix + "own")).Keys[0]
		if own.Key != "expires" || own.Value != int64(2000) {
			r.Errorf("the explanation is %+v", own)
		}
	})
}

func TestDefaultTypeOfImplicitQueues(t *testing.T) {
	supplied := amqp.Table{{Name: "x-max-priority", Value: int32(9)}}
	stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	for _, tt := range []struct {
		byDefault string
		spec      QueueSpec
		want      queue.Type
		priority  uint8
	}{
		{"stream", QueueSpec{Name: "declared"}, queue.Stream, 0},
		{"stream", QueueSpec{Name: "used", Implicit: true, Supplied: supplied}, queue.Classic, 9},
		{"stream", QueueSpec{Name: "asked for", Implicit: true, Args: stream}, queue.Stream, 0},
		{"stream", QueueSpec{Name: JMSSubscriptionPrefix + "c:n"}, queue.Classic, 0},
		{"quorum", QueueSpec{Name: "used", Implicit: true, Supplied: supplied}, queue.Quorum, 0},
	} {
		withJMSRig(t, func(r jmsRig) {
			r.v.broker.opt.DefaultQueueType, tt.spec.Durable = tt.byDefault, true
			q, _, err := r.v.DeclareQueue(tt.spec, nil, nil)
			must(r.T, err)
			if cfg := q.Config(); cfg.Type != tt.want || cfg.MaxPriority != tt.priority {
				r.Errorf("%s by default, %s: the arguments are %v", tt.byDefault, cfg.Name, cfg.Args)
			}
			_, _, err = r.v.DeclareQueue(QueueSpec{Name: tt.spec.Name, Durable: true}, nil, nil)
			must(r.T, err)
		})
	}
}

func TestSuppliedArgumentsDoNotCount(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		one := func(name string, n int32) amqp.Table { return amqp.Table{{Name: name, Value: n}} }
		session := expiring(time.Hour)
		session.Args = session.Args.With("x-queue-type", "quorum")
		for _, s := range []QueueSpec{
			{Name: "used", Durable: true, Implicit: true, Supplied: one("x-max-priority", 9)},
			{Name: "declared", Durable: true, Args: one("x-max-priority", 9)},
			session,
		} {
			_, _, err := r.v.DeclareQueue(s, nil, nil)
			must(r.T, err)
		}
		for _, tt := range []struct {
			name               string
			args               amqp.Table
			accepted, reported bool
		}{
			{"used", nil, true, false},
			{"used", one("x-max-priority", 9), true, false},
			{"used", one("x-max-priority", 5), true, true},
			{"used", one("x-max-length", 5), false, true},
			{"declared", nil, false, true},
			{sessionName, nil, true, false},
		} {
			before, _ := r.queue(tt.name).Mismatches()
			_, _, err := r.v.DeclareQueue(QueueSpec{Name: tt.name, Durable: true, Args: tt.args}, nil, nil)
			after, _ := r.queue(tt.name).Mismatches()
			if (err == nil) != tt.accepted || (after > before) != tt.reported {
				r.Errorf("%s with %v: %v, and %d mismatches", tt.name, tt.args, err, after-before)
			}
		}
	})
}
