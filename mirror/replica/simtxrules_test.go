package replica

import "testing"

// txRules are changes to package queue, each of which takes out one rule, and the complaint that has to follow.
var txRules = []struct{ rule, file, old, new, complaint string }{
	{"a decision is confirmed when it is stored", "transactions.go",
		"t.deciding++", "t.deciding++; h.q.work.out.answer(ev); ev.from = nil", "not decided together"},
	{"a contradiction is refused", "transactions.go",
		"case t.verdict != 0 && kind != t.verdict:", "case false:", "not decided together"},
	{"a message stays until its queues have it", "transactions_outbound.go",
		"p := h.parcels[seq]", "p := h.parcels[seq]; h.q.state.shelf.done(seq)", "(not decided together|has lost)"},
	{"queues remember stamps", "transaction.go",
		"size: stampWindow}", "size: 1}", "not once"},
	{"a checkpoint names the queues that are behind", "transactions_checkpoint.go",
		"at.before(first)", "at.before(first) || true", "not decided together"},
	{"a new leader keeps the order of the commits", "transactions_lanes.go",
		"cmp.Compare(a.decision, b.decision)", "cmp.Compare(b.decision, a.decision)", "out of order"},
	{"a check counts when it is delivered", "transactions.go",
		"m := notice(check,", "defer func() { t.checks++ }(); m := notice(check,", "given up unasked"},
}

// Every rule can still be broken as txRules says; with -rules each is, and TestSimTransactions must notice.
func TestTransactionRules(t *testing.T) {
	for _, r := range txRules {
		t.Run(r.rule, func(t *testing.T) {
			breakRule(t, "queue/"+r.file, r.old, r.new, "^TestSimTransactions$", r.complaint)
		})
	}
}
