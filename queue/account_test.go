package queue_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

func TestBudgetKeepsReserves(t *testing.T) {
	n := queuetest.NewNode()
	n.Tracking.SetLimit(64 << 20)
	fill := func(a *Account, held int64) int64 {
		for a.MayTrack(held, 1<<10) {
			a.Track(1 << 10)
		}
		return n.Tracking.Usage().Used >> 20
	}
	other := n.NewAccount()
	got := []int64{fill(n.Account(), 1<<20), fill(n.Account(), 0), fill(other, 0)}
	if want := []int64{42, 48, 60}; !slices.Equal(got, want) {
		t.Errorf("a large queue, small ones, and another vhost fill the budget to %v MiB, want %v", got, want)
	}
}

// idQueue returns a queue of the rig's node with a rule for ids, and a function that publishes a message with headers
// and reports whether it was taken for a duplicate.
func idQueue(r *queuetest.Rig, rule Deduplication) (q *Queue, duplicate func(headers ...any) bool) {
	set := NoSettings()
	set.Dedup = rule
	q = New(Config{Name: "q", Durable: true}, set, r, DefaultInboxMax,
		Storage{Open: func() Log { return r.Store.Queue(9) }, Recovered: true, Cache: &r.Cache})
	return q, func(headers ...any) bool {
		p := amqp.Properties{Flags: amqp.FlagHeaders}
		for pair := range slices.Chunk(headers, 2) {
			p.Headers = p.Headers.With(pair[0].(string), pair[1])
		}
		m, before := amqp.Compose("", "q", &p, nil), q.StatsSnapshot().Counters.Duplicates
		defer m.Release(1)
		m.SetUser(amqp.NewUserID("ann"))
		q.Submit([]Event{Publish(m, nil, 0)})
		synctest.Wait()
		return q.StatsSnapshot().Counters.Duplicates > before
	}
}

func TestFloodOfIDsErasesNothing(t *testing.T) {
	byID := func(n int) []any { return []any{amqp.DeduplicationHeader, int64(n)} }
	for name, c := range map[string]struct {
		rule    Deduplication
		headers func(n int) []any
		limit   string
		want    string // whether the first and the last id of the flood are remembered
	}{
		"producers": {Deduplication{}, func(n int) []any {
			return []any{amqp.ProducerHeader, int64(n), amqp.SequenceHeader, int64(1)}
		}, LimitOfNode, "[true false]"},
		"waiting messages": {Deduplication{Queued: true}, byID, LimitOfNode, "[true false]"},
		"a time":           {Deduplication{Size: 1000, TTL: 1e6, Keeps: true}, byID, LimitOfNode, "[true false]"},
		"a full time":      {Deduplication{Size: 10, TTL: 1e6, Keeps: true}, byID, LimitOfQueue, "[true false]"},
		"a size goes on":   {Deduplication{Size: 1000}, byID, LimitOfNode, "[false true]"},
	} {
		t.Run(name, func(t *testing.T) {
			queuetest.Run(t, func(r *queuetest.Rig) {
				const flood, limit = 100, 4 << 10
				r.Tracking.SetLimit(0)
				r.Account().Track(budget.Minimum - limit)
				defer r.Account().Track(limit - budget.Minimum)
				q, duplicate := idQueue(r, c.rule)
				defer q.Delete(false, false)
				for n := range flood {
					duplicate(c.headers(n)...)
				}
				r.Want("delivered", q.StatsSnapshot().Ready, fmt.Sprint(flood))
				r.Want("duplicates", []bool{duplicate(c.headers(0)...), duplicate(c.headers(flood - 1)...)}, c.want)
				within := r.Tracking.Usage().Used <= budget.Minimum
				r.Want("reported, within the limit", r.Reached(c.limit) && within, "true")
			})
		})
	}
}

// The numbers that an earlier version has stored count for all users, but no publish adds to them.
func TestProducersWithoutUser(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q, _ := idQueue(r, Deduplication{})
		defer q.Delete(false, false)
		HearLegacyProducer(q, "p", 1)
		for _, step := range []struct {
			specs string
			ready int
		}{{"1 1,user=bob", 0}, {"2,user= 2,user=", 2}, {"2 2,user=bob 2", 4}} {
			SendIDs(q, nil, step.specs)
			synctest.Wait()
			r.Want(step.specs, q.StatsSnapshot().Ready, fmt.Sprint(step.ready))
		}
	})
}

func TestForgetProducers(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q, duplicate := idQueue(r, Deduplication{})
		from := func(producer string) bool {
			return duplicate(amqp.ProducerHeader, producer, amqp.SequenceHeader, int64(1))
		}
		from("old")
		from("new")
		n, err := q.ForgetProducers(1)
		r.Want("deleted", []any{n, err}, "[1 <nil>]")
		synctest.Wait()
		q.Follow(nil)
		q.Stop()
		r.Restart()
		q, duplicate = idQueue(r, Deduplication{})
		defer q.Delete(false, false)
		r.Want("duplicates", []bool{from("old"), from("new")}, "[false true]")
	})
}
