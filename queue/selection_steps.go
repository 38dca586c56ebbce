package queue

import "github.com/warrenmq/warren/selector"

// This file limits the time that selectors take from a queue's runner, which may be the reader of any publisher. The
// selectors of one batch share batchSteps, beyond the free steps of each evaluation. When these steps are spent, costly
// evaluations wait for the next batch, which a goroutine of the queue's own runs. Cheap evaluations continue.

// batchSteps is a variable for tests.
var batchSteps int32 = selector.MaxSteps

// A stepBudget holds the costs of selectors in the current batch.
type stepBudget struct {
	spent   int32 // steps beyond the free ones
	stayed  bool  // a selector was given up, and the message stays
	passed  bool  // a selector was given up, and the message passes
	overran bool  // the last batch has spent all steps
}

func (b *stepBudget) exhausted() bool { return b.spent >= batchSteps }

// evaluate reports whether sel selects m, whatever the batch has spent. doubt is the answer if sel is given up.
func (b *stepBudget) evaluate(sel *selector.Selector, m *selector.Message, fallback bool) bool {
	result, steps := sel.Evaluate(m, selector.MaxSteps+selector.FreeSteps)
	b.spent = min(b.spent+int32(max(steps-selector.FreeSteps, 0)), batchSteps)
	if result != selector.StepLimit {
		return result == selector.Selected
	}
	b.passed, b.stayed = b.passed || fallback, b.stayed || !fallback
	return fallback
}

// defers reports whether the evaluation of sel for m has to wait for the next batch.
func (b *stepBudget) defers(sel *selector.Selector, m *selector.Message) bool {
	if !b.exhausted() {
		return false
	}
	result, _ := sel.Evaluate(m, selector.FreeSteps)
	return result == selector.StepLimit
}

// renew ends a batch of q. If renew sets overran, the caller must post an event that resumes the deferred work.
func (b *stepBudget) renew(q *Queue) {
	if *b == (stepBudget{}) { // b may belong to idleLive, which must not be written
		return
	}
	report := q.owner.Options().SelectorStepLimit
	if report != nil && b.stayed {
		report(q, false)
	}
	if report != nil && b.passed {
		report(q, true)
	}
	*b = stepBudget{overran: b.exhausted()}
}

// defers reports whether a selection has to wait for the next batch to look at a message. sel may be nil.
func (s *state) defers(sel *selection, it *item) bool {
	return s.steps.exhausted() && sel != nil && !sel.knows(it) && s.steps.defers(sel.selector, it.selectable())
}

// pausesSubscription reports whether a subscription has to wait for the next batch to apply its own selector.
func (s *state) pausesSubscription() bool { return s.steps.exhausted() && s.set.Selector != nil }

// selectable returns what a consumer's selector sees of the item.
func (it *item) selectable() *selector.Message {
	return &selector.Message{
		Address: it.msg.Address, Header: it.msg.Header, Redelivered: it.redeliver, Deliveries: it.deliveries.total(),
	}
}
