package diagnosis

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/queue/system"
)

// givenUpEffects says what becomes of the confirmed messages of a transaction that is given up.
const givenUpEffects = "Its messages are then dead-lettered, or dropped if their queue has no dead-letter exchange."

// checkTransactions looks for transactional messages that wait for their decision, or have waited in vain.
func (p *pass) checkTransactions(v *broker.VHost) {
	st := v.TransactionStats()
	if n, since := p.rises(subject{check: givenUp, vhost: v.Name}, st.GivenUp); n > 0 {
		p.reportGivenUp(v.Name, n, since)
	}
	if st.Oldest == 0 || p.age(st.Oldest) < p.threshold || !p.hasQuorum {
		return
	}
	p.questions = append(p.questions, func() func() {
		oldest, _ := inspect.Undecided(v, "", 1) // none if the leader has changed meanwhile
		return func() {
			if len(oldest) > 0 && p.age(oldest[0].Began) >= p.threshold {
				p.reportUndecided(v.Name, st.Undecided, &oldest[0])
			}
		}
	})
}

func (p *pass) reportUndecided(vhost string, count int, oldest *system.Transaction) {
	why := "Its publisher has neither committed nor rolled back, so no consumer gets its messages."
	left := -p.age(oldest.Deadline)
	switch {
	case oldest.Checks > 0:
		why += fmt.Sprintf(" A consumer has received %d of %s, without a decision.",
			oldest.Checks, counted(oldest.CheckLimit, "check"))
		// Only delivered checks count. The last check is followed by one more interval.
		intervals := float64(oldest.CheckLimit - oldest.Checks + 1)
		if millis := intervals * float64(oldest.CheckAfter); millis < float64(left.Milliseconds()) {
			left = time.Duration(millis) * time.Millisecond
		}
	case oldest.CheckQueue != "":
		why += " The broker keeps asking the publishers that are connected, if there are any."
	case oldest.ReplyTo != "":
		why += " No check has reached a consumer yet."
	}
	why += fmt.Sprintf(" If nothing changes, the broker gives the transaction up in about %s. ", span(left))
	p.report(undecided, time.UnixMilli(oldest.Began), Finding{
		VHost: vhost,
		Problem: fmt.Sprintf("Vhost '%s' has %s. The oldest has waited for %s.",
			vhost, counted(count, "undecided transaction"), span(p.age(oldest.Began))),
		Cause: why + givenUpEffects,
		Details: fmt.Sprintf("That is transaction '%s' of user '%s', with %s.",
			oldest.ID, oldest.Owner, counted(oldest.Messages, "message")),
		Remedy: "Start or repair the application that decides. If it cannot decide in time, look up the outcome in " +
			"its database, and use mqctl commit_transaction or mqctl rollback_transaction.",
		Commands: []string{mqctlIn(vhost, "list_transactions")},
	})
}

func (p *pass) reportGivenUp(vhost string, count uint64, since time.Time) {
	p.report(givenUp, since, Finding{
		VHost: vhost,
		Problem: fmt.Sprintf("Vhost '%s' has given up %s in the last %s.",
			vhost, counted(count, "transaction"), p.spanSince(since)),
		Cause: "The broker gives a transaction up if no decision comes before the checks or its timeout end. " +
			givenUpEffects,
		Remedy: fmt.Sprintf("Repair the application that decides. The log of %s has the ids, under 'transaction "+
			"given up'. If the application's database has such a transaction, publish its messages again, or move "+
			"them out of the dead-letter queue.", p.opt.Node),
		Commands: []string{p.mqctlHere("log_tail")},
	})
}
