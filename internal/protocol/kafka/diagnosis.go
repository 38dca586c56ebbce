package kafka

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

var (
	groupRebalances = diagnosis.NewCheck("kafka_group_rebalancing", "Kafka group keeps rebalancing")
	groupAbandoned  = diagnosis.NewCheck("kafka_group_abandoned", "Kafka group without consumers")
	groupLags       = diagnosis.NewCheck("kafka_group_lag", "Lagging Kafka group")
	longTransaction = diagnosis.NewCheck("kafka_transaction_open", "Open Kafka transaction")
)

// examine is diagnosis.Extension.Examine. A group gets at most one finding.
func examine(x diagnosis.Examination) {
	examineTransactions(x)
	for _, g := range anygroup.Latest(x.VHost) {
		if g.Kind != groupKind.Name || x.Ignores(g.Name) {
			continue
		}
		reported := false
		for _, look := range []groupCheck{checkRebalances, checkAbandoned, checkLag} {
			c, since, f := look(x, g) // each check has to see each pass
			if c == nil || reported {
				continue
			}
			f.Group, f.Protocol, f.Commands = g.Name, spec.Protocol.Label, []string{x.Command("group describe", g.Name)}
			if len(g.Topics) == 1 {
				f.Topic = g.Topics[0]
			}
			x.Report(c, since, f.OnlyFor(g.Visible))
			reported = true
		}
	}
}

type (
	check   = diagnosis.Check
	finding = diagnosis.Finding
)

// A groupCheck returns its finding about a group; a nil Check if there is none.
type groupCheck func(diagnosis.Examination, *anygroup.Group) (*check, time.Time, finding)

const ignoreGroupHint = " If this is intended, add the group to the setting warren.doctor.ignored_queues."

func nameOfGroup(g *anygroup.Group) string {
	return fmt.Sprintf("Kafka group '%s' in vhost '%s'", g.Name, g.VHost)
}

// checkRebalances looks for rebalances that go on for longer than a deployment takes, or for one that does not end.
func checkRebalances(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	const rebalancesMin = 8
	n, since := x.Recurs(groupRebalances, g.Name, "", uint64(g.Generation))
	switch {
	case n >= rebalancesMin && x.Since(since) >= 4*x.Threshold:
		f.Problem = fmt.Sprintf("%s has had %s in the last %s.",
			nameOfGroup(g), diagnosis.Counted(n, "rebalance"), diagnosis.Span(x.Since(since)))
		f.Cause = "Members keep joining and leaving. A consumer crashes at its start, takes longer than " +
			"max.poll.interval.ms for its records, or is created anew for each task."
		f.Remedy = "Look for the error in the consumers' logs. Lower max.poll.records, or raise " +
			"max.poll.interval.ms. With group.instance.id a restart causes no rebalance."
		return groupRebalances, since, f
	case g.Rebalancing:
		since = x.Lasts(groupRebalances, g.Name, "waiting", uint64(g.Generation))
		if x.Since(since) >= 2*x.Threshold { // longer than a dead member's session
			f.Problem = fmt.Sprintf("%s has been in one rebalance for %s.",
				nameOfGroup(g), diagnosis.Span(x.Since(since)))
			f.Cause = "The group waits for a member that does not poll, up to its max.poll.interval.ms, or for " +
				"one that is gone, up to its session.timeout.ms."
			f.Remedy = "If a consumer hangs, restart it."
			return groupRebalances, since, f
		}
	}
	return nil, since, f
}

// markerLag is the lag that a consumer at the end of a partition may show: the marker of a transaction has an offset.
const markerLag = 1

// checkAbandoned looks for a group that has records to read, but neither members nor commits.
func checkAbandoned(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	var committed uint64
	behind := false
	for _, p := range g.Positions {
		committed, behind = committed+uint64(p.Offset), behind || p.Lag > markerLag
	}
	if g.Members > 0 || !behind {
		return nil, since, f
	}
	since = x.Lasts(groupAbandoned, g.Name, "", committed)
	if x.Since(since) < 2*x.Threshold { // a consumer outside the group may commit that rarely
		return nil, since, f
	}
	return groupAbandoned, since, diagnosis.Finding{
		Problem: fmt.Sprintf("%s is %s, and has had no members for %s.",
			nameOfGroup(g), describeLag(g), diagnosis.Span(x.Since(since))),
		Cause: "Its consumers have stopped, or cannot connect. Retention does not wait for the group.",
		Remedy: "Start the consumers. If the group is gone for good, remove it with mqctl group delete." +
			ignoreGroupHint,
	}
}

// checkLag looks for partitions in which a group falls behind. It allows twice the threshold, because the offsets are
// those of the commits: Kafka Streams commits every 30 seconds.
func checkLag(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	assigns := slices.ContainsFunc(g.Positions, func(p anygroup.Position) bool { return p.Client != "" })
	var slow, stuck []string
	for _, p := range g.Positions {
		// An open transaction has its own finding. A partition without a member is of a topic that they have left.
		if p.Lag <= markerLag || p.Held || assigns && p.Client == "" {
			continue
		}
		began, lagging := x.Lags(groupLags, g.Name, p.Stream, uint64(p.Offset)+p.Lag, p.Lag)
		moved := x.Lasts(groupLags, g.Name, "\x00"+p.Stream, uint64(p.Offset))
		if !lagging || x.Since(began) < 2*x.Threshold {
			continue
		}
		if since.IsZero() || began.Before(since) {
			since = began
		}
		name := fmt.Sprintf("%s:%d", p.Topic, p.Partition)
		slow = append(slow, name)
		if x.Since(moved) >= 2*x.Threshold {
			stuck = append(stuck, strings.TrimSuffix(fmt.Sprintf("%s (client '%s')", name, p.Client), " (client '')"))
		}
	}
	if slow == nil {
		return nil, since, f
	}
	f.Problem = fmt.Sprintf("%s is %s.", nameOfGroup(g), describeLag(g))
	f.Cause = fmt.Sprintf("With %s it has not kept up in the last %s, in %d of %s: %s.",
		diagnosis.Counted(uint64(g.Members), "member"), diagnosis.Span(x.Since(since)), len(slow),
		diagnosis.Counted(uint64(len(g.Positions)), "partition"), diagnosis.Listed(slow))
	switch {
	case stuck != nil:
		f.Cause = "It has committed nothing in " + diagnosis.Listed(stuck) + ". The consumer hangs, fails at the " +
			"same record again and again, or does not commit."
		f.Remedy = "Look for the error in that consumer's log. To pass over a record, stop the group and use " +
			"mqctl group reset."
	case 2*len(slow) <= len(g.Positions) && g.Members > 1:
		f.Remedy = "These partitions have a slow member, or the busiest keys. Speed that member up, or spread the keys."
	case g.Members < len(g.Positions):
		f.Remedy = "Start more consumers, up to one for each partition, or speed them up."
	default:
		f.Remedy = "Each partition has a consumer of its own. Speed them up, or add partitions and consumers."
	}
	f.Remedy += ignoreGroupHint
	return groupLags, since, f
}

func describeLag(g *anygroup.Group) string {
	lag, age, _ := g.Lag()
	text := diagnosis.Counted(lag, "record")
	if age > 0 {
		text += " and " + diagnosis.Span(time.Duration(age)*time.Millisecond)
	}
	return text + " behind"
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
