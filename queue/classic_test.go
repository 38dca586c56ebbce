package queue

import (
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/queue/fakelog"
)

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

// posting is an engine whose recovery causes an event, as a read does that meets a loss.
type posting struct {
	classic
	order chan string
}

func (p posting) Recover() {
	Host(p.classic).Post(func(int64) { p.order <- "event" }, nil)
	synctest.Wait()
	p.classic.Recover()
	p.order <- "recovered"
}

// A queue has one runner, also while it is created.
func TestEventWaitsForTheRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		order, log := make(chan string, 2), new(fakelog.Log)
		st := Storage{Open: func() Log { return log }, Recovered: true, Cache: &Cache{Limit: 1 << 20}}
		q := NewWithEngine(func(h Host) Engine { return posting{classic(h), order} },
			Config{Name: "q", Durable: true}, NoSettings(), nobody{}, DefaultInboxMax, st)
		defer q.Stop()
		if first, second := <-order, <-order; first != "recovered" {
			t.Errorf("%s, then %s", first, second)
		}
	})
}
