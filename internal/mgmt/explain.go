package mgmt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func (r *request) explainQueue() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	return r.explain(r.vhost.ExplainQueue(q))
}

func (r *request) explainExchange() error {
	x, ok := r.vhost.Table().Exchange(r.exchangeArg("exchange"))
	if !ok {
		return errNotFound
	}
	return r.explain(r.vhost.ExplainExchange(x.Name, x.Args))
}

func (r *request) explain(x broker.SettingsExplanation) error {
	return r.object(func(e *view.Encoder) {
		for _, list := range []struct {
			name string
			of   []policy.Evaluation
		}{{"policies", x.Policies}, {"operator_policies", x.Operator}} {
			if !e.Array(list.name) {
				continue
			}
			for _, v := range list.of {
				e.Object("")
				e.String("name", v.Policy.Name)
				e.String("pattern", v.Policy.Pattern)
				e.Int("priority", v.Policy.Priority)
				e.Bool("holds", v.Applies)
				e.String("why", v.Reason)
				e.End()
			}
			e.End()
		}
		if e.Array("settings") {
			for _, k := range x.Keys {
				e.Object("")
				e.String("key", k.Key)
				e.Value("value", k.Value)
				e.Value("argument", k.Argument)
				e.Value("policy", k.Policy)
				e.Value("operator_policy", k.Operator)
				e.String("why", k.Reason)
				e.End()
			}
			e.End()
		}
	})
}
