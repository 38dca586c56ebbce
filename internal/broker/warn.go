package broker

import (
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
)

// warnLimited logs a warning, unless v has logged the same text within lograte.Interval. text must not depend on a
// client's input.
func (v *VHost) warnLimited(text string, attrs ...any) {
	if skipped, ok := v.warnings.Allow(text); ok {
		v.broker.opt.Log.Warn(text, slices.Concat([]any{"vhost", v.Name}, attrs, skipped)...)
	}
}

// warnOfRoute logs a warning if a selector has run out of steps in the last Route of r.
func (v *VHost) warnOfRoute(r *exchange.Router) {
	if r.StepLimitAt != nil {
		v.warnLimited("selector of a binding takes too many steps: the message passes", "exchange", r.StepLimitAt.Name)
	}
}

// SelectorStepLimit is for queue.OwnerOptions.
func (v *VHost) SelectorStepLimit(q *queue.Queue, passes bool) {
	text := "selector takes too many steps: the message stays in its queue"
	if passes {
		text = "selector takes too many steps: the message passes"
	}
	v.warnLimited(text, "queue", q.Config().Name)
}
