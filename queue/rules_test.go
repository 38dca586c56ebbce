package queue

import "testing"

// latest are rules that differ from classic in take alone: a message replaces those that wait.
type latest struct{ classic }

func (l latest) take(now int64, ev *Event, out *Effects) {
	l.q.state.purge()
	l.classic.take(now, ev, out)
}

// Rules that embed classic get the publishes of this node's clients, not only those of other nodes.
func TestRulesReplaceTake(t *testing.T) {
	q := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	q.engine = latest{classic{q}}
	events, release := benchEvents(10)
	defer release()
	q.Submit(events[:3])
	if n := q.Look().Ready; n != 1 {
		t.Errorf("%d messages are ready, want 1", n)
	}
}
