package replica

import "testing"

// subRules are changes to package queue, each of which takes out one rule, and the complaint that has to follow.
var subRules = []struct{ rule, file, old, new, complaint string }{
	{"a new leader reads the progress", "subscription_log.go",
		"if v.recovered {\n", "if v.last = v.own.Last(); false {\n", "(not marked|was idle|announced|stuck|skipped)"},
	{"the progress has the settled messages alone", "subscription_log.go",
		"v.recent.Add(from, to)", "v.recent.Add(from, to+1)", "(has lost|out of order|has missed|forgotten)"},
	{"the watermark is raised before a delivery", "subscription_log.go",
		"max(v.delivered, v.watermark)", "v.delivered", "not marked"},
	{"a rewind waits for its record", "rewind.go",
		"progress.flushSoon(func(err error) { result <- err })", "progress.changed(now); result <- nil",
		"forgotten a rewind"},
	{"a rewind is stored as a snapshot", "rewind.go",
		"progress.RequestSnapshot()", "_ = progress", "forgotten a rewind"},
	{"a new leader knows the end of its messages", "subscription.go",
		"\ts.uncommitted.entered = s.seq\n", "", "(has announced|stuck)"},
	{"a message holds its key until its retry", "retry.go",
		"s.order.delay(&it, key)", "_ = it", "out of order"},
	{"a stream is held back for its subscriptions", "stream/retention.go",
		"released.Next = min(released.Next, stats.Subscription.Stored)", "_ = stats", "(has skipped|has lost)"},
	{"overtaken messages are counted for good", "subscription_log.go",
		"v.delivered, v.skipped = r.Uvarint(), r.Uvarint()", "v.delivered, _ = r.Uvarint(), r.Uvarint()", "has missed"},
	{"retained messages stay acknowledged after a failover", "retained.go",
		"ls.acked.Include(&a.periods[i].messages, 0)", "_ = i", "(was idle|has announced)"},
}

// Every rule can still be broken as subRules says; with -rules each is, and TestSimSubscriptions must notice.
func TestSubscriptionRules(t *testing.T) {
	for _, r := range subRules {
		t.Run(r.rule, func(t *testing.T) {
			breakRule(t, "queue/"+r.file, r.old, r.new, "^TestSimSubscriptions$", r.complaint)
		})
	}
}
