package queue

import "testing"

// latest is an engine that differs from classic in Publish alone: a message replaces those that wait.
type latest struct{ classic }

func (l latest) Publish(now int64, p *Publication, out *Effects) {
	l.q.state.purge()
	l.classic.Publish(now, p, out)
}

// An engine that embeds classic gets the publishes of this node's clients, not only those of other nodes.
func TestEngineReplacesPublish(t *testing.T) {
	newLatest := func(h Host) Engine { return latest{classic(h)} }
	q := NewWithEngine(newLatest, Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	events, release := benchEvents(10)
	defer release()
	q.Submit(events[:3])
	if n := q.StatsSnapshot().Ready; n != 1 {
		t.Errorf("%d messages are ready, want 1", n)
	}
}
