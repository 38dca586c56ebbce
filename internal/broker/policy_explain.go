package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// A SettingsExplanation lists the reasons for a queue's or an exchange's settings.
type SettingsExplanation struct {
	Policies []policy.Evaluation // in order of precedence
	Operator []policy.Evaluation
	Keys     []args.Resolution // sorted by key
}

// ExplainQueue explains the settings of q.
func (v *VHost) ExplainQueue(q *Queue) SettingsExplanation {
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
func (v *VHost) ExplainExchange(name string, arguments amqp.Table) SettingsExplanation {
	return v.explain(name, policy.Exchange, arguments)
}

func (v *VHost) explain(name string, k policy.Kind, arguments amqp.Table) SettingsExplanation {
	r := v.config.Load()
	applying := r.effective(name, k)
	return SettingsExplanation{
		Policies: r.policies.Evaluate(name, k),
		Operator: r.operator.Evaluate(name, k),
		Keys:     args.Explain(k, arguments, applying.user, applying.operator),
	}
}
