package kafka

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

var (
	groupRebalances = diagnosis.NewCheck("kafka_group_rebalancing", "Kafka group keeps rebalancing")
	groupChecks     = diagnosis.NewGroupChecks(spec.Protocol, "record", "partition")
	longTransaction = diagnosis.NewCheck("kafka_transaction_open", "Open Kafka transaction")
)

// examine is diagnosis.Extension.Examine.
func examine(x diagnosis.Examination) {
	examineTransactions(x)
	groupChecks.ReportFirst(x, checkRebalances, groupChecks.Abandoned, groupChecks.Lags)
}

type (
	check   = diagnosis.Check
	finding = diagnosis.Finding
)

// checkRebalances looks for rebalances that go on for longer than a deployment takes, or for one that does not end.
func checkRebalances(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	const rebalancesMin = 8
	n, since := x.Recurs(groupRebalances, g.Name, "", uint64(g.Generation))
	switch {
	case n >= rebalancesMin && x.Since(since) >= 4*x.Threshold:
		f.Problem = fmt.Sprintf("%s has had %s in the last %s.",
			groupChecks.Name(g), diagnosis.Counted(n, "rebalance"), diagnosis.Span(x.Since(since)))
		f.Cause = "Members keep joining and leaving. A consumer crashes at its start, takes longer than " +
			"max.poll.interval.ms for its records, or is created anew for each task."
		f.Remedy = "Look for the error in the consumers' logs. Lower max.poll.records, or raise " +
			"max.poll.interval.ms. With group.instance.id a restart causes no rebalance."
		return groupRebalances, since, f
	case g.Rebalancing:
		since = x.Lasts(groupRebalances, g.Name, "waiting", uint64(g.Generation))
		if x.Since(since) >= 2*x.Threshold { // longer than a dead member's session
			f.Problem = fmt.Sprintf("%s has been in one rebalance for %s.",
				groupChecks.Name(g), diagnosis.Span(x.Since(since)))
			f.Cause = "The group waits for a member that does not poll, up to its max.poll.interval.ms, or for " +
				"one that is gone, up to its session.timeout.ms."
			f.Remedy = "If a consumer hangs, restart it."
			return groupRebalances, since, f
		}
	}
	return nil, since, f
}

// oldestTransaction returns the oldest open transaction of a vhost whose coordinator this node leads; else nil.
func oldestTransaction(v *broker.VHost) (t *groups.Transaction, age time.Duration) {
	if q := groups.Coordinator(v); q != nil {
		t = groups.ClientOf(q.Queue).Oldest()
	}
	if t == nil {
		return nil, 0
	}
	return t, time.Duration(max(0, clock.Millis()-t.Began)) * time.Millisecond
}

func examineTransactions(x diagnosis.Examination) {
	v := x.VHost
	t, age := oldestTransaction(v)
	if t == nil || age < x.Threshold {
		return
	}
	f := diagnosis.Finding{
		Problem: fmt.Sprintf("A Kafka transaction in vhost '%s' has been open for %s.", v.Name, age.Round(time.Second)),
		Cause: fmt.Sprintf("Its producer has neither committed nor aborted, and has a timeout of %s. Readers of its "+
			"partitions get no later messages meanwhile.", time.Duration(t.Timeout)*time.Millisecond),
		Details: fmt.Sprintf("That is the transactional id '%s' of user '%s'.", t.ID, t.Creator),
		Remedy: "Start the producer again, which ends its transaction. If it is gone for good, use " +
			"mqctl abort_kafka_transaction.",
		Commands: []string{x.Command("list_kafka_transactions")},
	}
	if t.State != groups.Ongoing {
		f.Cause = "It is decided, but one of its partitions cannot be written."
		f.Remedy = "Repair the streams that are down or lack replicas. The transaction then ends by itself."
	}
	x.Report(longTransaction, time.UnixMilli(t.Began), f)
}
