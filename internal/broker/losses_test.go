package broker

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
)

// withDeduplicatingExchanges calls f while losses.Propagate runs. The exchanges "near", "far" and "apart" know one id
// each. "near" is bound to the queue "q". "far" leads there by an alternate exchange, past a cycle of bindings.
func withDeduplicatingExchanges(t *testing.T, f func(a Access, log *bytes.Buffer)) {
	withLoggedVHost(t, func(a Access, log *bytes.Buffer) {
		r := jmsRig{T: t, v: a.VHost}
		declareWith(t, r.v, "q")
		declareWith(t, r.v, "other")
		cache := amqp.Table{{Name: "x-cache-size", Value: int64(9)}}
		r.exchange("near", exchange.DeduplicationType, cache, "q")
		r.exchange("far", exchange.DeduplicationType, cache, "other")
		r.exchange("apart", exchange.DeduplicationType, cache, "other")
		r.exchange("fallback", "fanout", nil, "q")
		r.exchange("loop", "fanout", amqp.Table{{Name: "alternate-exchange", Value: "fallback"}})
		for _, from := range []string{"far", "loop"} {
			must(t, r.v.Bind(exchange.Binding{Source: from, Destination: "loop", ToExchange: true}, nil))
		}
		stop := make(chan struct{})
		defer close(stop)
		go PropagateFunc(r.v.broker, stop)
		passingExchanges(a, "near far apart")
		f(a, log)
	})
}

// passingExchanges publishes the same id to some exchanges, and returns those that do not take it for a duplicate.
func passingExchanges(a Access, names string) string {
	var passing []string
	p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: amqp.DeduplicationHeader, Value: "id"}}}
	synctest.Wait()
	for name := range strings.FieldsSeq(names) {
		x, _ := a.VHost.Table().Exchange(name)
		before := systemQueueOf(x).StatsSnapshot().Counters.Duplicates
		a.Publish(context.Background(), name, "", &p, nil, "test")
		synctest.Wait()
		if systemQueueOf(x).StatsSnapshot().Counters.Duplicates == before {
			passing = append(passing, name)
		}
	}
	return strings.Join(passing, " ")
}

func TestLossPurgesTheExchangesInFront(t *testing.T) {
	for subject, want := range map[integrity.Subject]string{
		{VHost: "/", Queue: "q"}:           "near far",
		{VHost: "/", Exchange: "fallback"}: "far",
		{VHost: "elsewhere", Queue: "q"}:   "",
		{File: "1.log"}:                    "near far apart",
	} {
		withDeduplicatingExchanges(t, func(a Access, _ *bytes.Buffer) {
			logs.ReportUnreadable(a.VHost.broker.opt.Incidents, subject, 1, true)
			if got := passingExchanges(a, "near far apart"); got != want {
				t.Errorf("%+v: %q have forgotten the id, want %q", subject, got, want)
			}
			time.Sleep(time.Minute)
			if got := passingExchanges(a, "near far apart"); got != "" {
				t.Errorf("%+v: %q have forgotten the id again", subject, got)
			}
		})
	}
}

// Only the purge of the exchange without a leader is repeated.
func TestPropagationWaitsForTheLeaderOfAnExchange(t *testing.T) {
	withDeduplicatingExchanges(t, func(a Access, _ *bytes.Buffer) {
		x, _ := a.VHost.Table().Exchange("near")
		systemQueueOf(x).Follow(nil)
		logs.ReportUnreadable(a.VHost.broker.opt.Incidents, integrity.Subject{VHost: "/", Queue: "q"}, 1, true)
		for _, want := range []string{"far", ""} {
			time.Sleep(time.Minute)
			if got := passingExchanges(a, "far"); got != want {
				t.Errorf("%q have forgotten the id, want %q", got, want)
			}
		}
		never := func(integrity.Subject) bool { return false }
		waits := func() bool { return !a.VHost.broker.Incidents().Propagate(never) }
		waited := waits()
		systemQueueOf(x).Lead(queue.Storage{})
		time.Sleep(time.Minute)
		if !waited || waits() {
			t.Errorf("a purge waits: %v without a leader, %v with a leader", waited, waits())
		}
	})
}
