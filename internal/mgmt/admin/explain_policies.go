package admin

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func explainQueue(r *rest.Request, q *broker.Queue) error {
	return writeExplanation(r, r.VHost.ExplainQueue(q))
}

func explainExchange(r *rest.Request) error {
	x, ok := r.VHost.Table().Exchange(r.ExchangeParam("exchange"))
	if !ok {
		return rest.ErrNotFound
	}
	return writeExplanation(r, r.VHost.ExplainExchange(x.Name, x.Args))
}

func writeExplanation(r *rest.Request, x args.Explanation) error {
	return r.WriteObject(func(e *view.Encoder) {
		for _, list := range []struct {
			name string
			of   []policy.Evaluation
		}{{"policies", x.Policies}, {"operator_policies", x.Operator}} {
			for _, v := range view.Objects(e, list.name, list.of) {
				e.String("name", v.Policy.Name)
				e.String("pattern", v.Policy.Pattern)
				e.Int("priority", v.Policy.Priority)
				e.Bool("holds", v.Applies)
				e.String("why", v.Reason)
			}
		}
		for _, k := range view.Objects(e, "settings", x.Keys) {
			e.String("key", k.Key)
			e.Value("value", k.Value)
			e.Value("argument", k.Argument)
			e.Value("policy", k.Policy)
			e.Value("operator_policy", k.Operator)
			e.String("why", k.Reason)
		}
	})
}
