package diagnosis

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue/system"
)

// checkTransactions looks for transactional messages that wait for their decision.
func (p *pass) checkTransactions(v *broker.VHost) {
	st := v.TransactionStats()
	if st.Oldest == 0 || p.age(st.Oldest) < p.threshold || !p.hasQuorum {
		return
	}
	p.questions = append(p.questions, func() func() {
		oldest, _ := v.Undecided("", 1) // none if the leader has changed meanwhile
		return func() {
			if len(oldest) > 0 && p.age(oldest[0].Began) >= p.threshold {
				p.reportUndecided(v.Name, st.Undecided, &oldest[0])
			}
		}
	})
}

func (p *pass) reportUndecided(vhost string, count int, oldest *system.Transaction) {
	why := "Its publisher has neither committed nor rolled back, so no consumer gets its messages."
	if oldest.ReplyTo != "" && oldest.Checks == 0 {
		why += " No check has reached a consumer yet."
	}
	p.report(undecided, time.UnixMilli(oldest.Began), Finding{
		VHost: vhost,
		Problem: fmt.Sprintf("Vhost '%s' has %s. The oldest has waited for %s.",
			vhost, counted(count, "undecided transaction"), span(p.age(oldest.Began))),
		Cause: why,
		Details: fmt.Sprintf("That is transaction '%s' of user '%s', with %s.",
			oldest.ID, oldest.Owner, counted(oldest.Messages, "message")),
		Remedy: "Start the application that decides. If it cannot decide any more, look up the outcome in its " +
			"database, and use mqctl commit_transaction or mqctl rollback_transaction.",
		Commands: []string{mqctlIn(vhost, "list_transactions")},
	})
}
