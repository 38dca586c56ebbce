package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// ExplainQueue explains the settings of q.
func (v *VHost) ExplainQueue(q *Queue) args.Explanation {
	cfg := q.Config()
	e := v.explain(cfg.Name, kind(cfg), cfg.Args)
	if cfg.Subscribed != nil {
		args.ExplainSubscription(e.Keys)
	}
	if hasProtocolLifetime(cfg.Name) {
		explainLifetime(e.Keys)
	}
	return e
}

// ExplainExchange explains the settings of the exchange called name, declared with arguments.
func (v *VHost) ExplainExchange(name string, arguments amqp.Table) args.Explanation {
	return v.explain(name, policy.Exchange, arguments)
}

func (v *VHost) explain(name string, k policy.Kind, arguments amqp.Table) args.Explanation {
	r := v.config.Load()
	applying := r.effective(name, k)
	return args.Explanation{
		Policies: r.policies.Evaluate(name, k),
		Operator: r.operator.Evaluate(name, k),
		Keys:     args.Explain(k, arguments, applying.user, applying.operator),
	}
}
