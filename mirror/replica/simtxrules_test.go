package replica

import "testing"

// txRules are changes to package queue/system, each of which takes out one rule, and the complaint that has to follow.
var txRules = []struct{ rule, file, old, new, complaint string }{
	{"a rollback is confirmed when it is stored", "transactions.go", "t.deciding++",
		"t.deciding++; if decision == dedup.Rollback { x.host.Effects().Confirm(r, 1, true); r = queue.Reply{} }",
		"not decided together"},
	{"a commit is confirmed when its messages are routed", "transactions_records.go",
		"t.routed < len(t.prepared) && e.Reply.Wanted()", "false", "out of order"},
	{"a contradiction is refused", "transactions.go",
		"case t.decision != 0 && kind != t.decision:", "case false:", "not decided together"},
	{"a message stays until its queues have it", "transactions_outbound.go",
		"p := x.routedMessages[seq]", "p := x.routedMessages[seq]; x.log.Settle(seq, seq)",
		"(not decided together|has lost)"},
	{"queues remember idempotency keys", "transaction.go",
		"Size: dedup.KeyWindow", "Size: 1", "not once"},
	{"a checkpoint names the queues that are behind", "transactions_checkpoint.go",
		"at.before(first)", "at.before(first) || true", "not decided together"},
	{"a new leader keeps the order of the commits", "transactions_routing.go",
		"cmp.Compare(a.decisionSeq, b.decisionSeq)", "cmp.Compare(b.decisionSeq, a.decisionSeq)", "out of order"},
	{"a check counts when it is delivered", "transactions_checks.go",
		"m := controlMessage(dedup.Check,", "defer func() { t.checks++ }(); m := controlMessage(dedup.Check,",
		"given up unasked"},
}

// Every rule can still be broken as txRules says; with -rules each is, and TestSimTransactions must notice.
func TestTransactionRules(t *testing.T) {
	for _, r := range txRules {
		t.Run(r.rule, func(t *testing.T) {
			breakRule(t, "queue/system/"+r.file, r.old, r.new, "^TestSimTransactions$", r.complaint)
		})
	}
}
