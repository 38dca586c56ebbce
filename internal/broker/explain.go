package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// An Explanation lists the reasons for a queue's or an exchange's settings.
type Explanation struct {
	Policies []policy.Verdict // in order of precedence
	Operator []policy.Verdict
	Keys     []args.Resolution // sorted by key
}

// ExplainQueue explains the settings of q.
func (v *VHost) ExplainQueue(q *Queue) Explanation {
	cfg := q.Config()
	e := v.explain(cfg.Name, kind(cfg), cfg.Args)
	if cfg.Subscribed != nil {
		args.ExplainSubscription(e.Keys)
	}
	return e
}

// ExplainExchange explains the settings of the exchange called name, declared with arguments.
func (v *VHost) ExplainExchange(name string, arguments amqp.Table) Explanation {
	return v.explain(name, policy.Exchange, arguments)
}

func (v *VHost) explain(name string, k policy.Kind, arguments amqp.Table) Explanation {
	r := v.rules.Load()
	applying := r.effective(name, k)
	return Explanation{
		Policies: r.policies.Judge(name, k),
		Operator: r.operator.Judge(name, k),
		Keys:     args.Explain(k, arguments, applying.user, applying.operator),
	}
}
