package rocketmq

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

var (
	groupDisagrees = diagnosis.NewCheck("rocketmq_group_subscriptions", "RocketMQ group with different subscriptions")
	groupChecks    = diagnosis.NewGroupChecks(spec.Protocol, "message", "queue")
	deadLetters    = diagnosis.NewCheck("rocketmq_dead_letters", "Unread dead letters of a RocketMQ group")
)

// examine is diagnosis.Extension.Examine.
func examine(x diagnosis.Examination) {
	groupChecks.ReportFirst(x, checkSubscriptions, groupChecks.Abandoned, groupChecks.Lags)
	groupChecks.ReportFirst(x, checkDeadLetters)
}

type (
	check   = diagnosis.Check
	finding = diagnosis.Finding
)

// disagreement returns anygroup.Group.Disagreement for some members.
func disagreement(members []groups.Member) (list []string) {
	clients := map[string]string{} // the first with each set of subscriptions
	for _, m := range members {
		var set []string
		for _, s := range m.Subscriptions {
			if !isRetryTopic(s.Topic) {
				set = append(set, fmt.Sprintf("%s (%s)", s.Topic, normalForm(s.Filter)))
			}
		}
		slices.Sort(set)
		text := strings.Join(set, ", ")
		if first, known := clients[text]; text != "" && (!known || m.Client < first) {
			clients[text] = m.Client
		}
	}
	if len(clients) < 2 {
		return nil
	}
	for _, text := range slices.Sorted(maps.Keys(clients)) {
		list = append(list, fmt.Sprintf("client '%s' reads %.200s", clients[text], text))
	}
	return list
}

// normalForm returns the same text for all lists with the same tags.
func normalForm(f groups.Filter) string {
	if f.SQL {
		return "SQL " + strings.Join(strings.Fields(f.Expression), " ")
	}
	if parsed, _ := parseFilter(f); parsed.tags != nil { // only SQL can be malformed
		return strings.Join(slices.Compact(parsed.tags), " || ")
	}
	return "*"
}

// checkSubscriptions looks for members that disagree for longer than a deployment takes.
func checkSubscriptions(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	if g.Disagreement == nil {
		return nil, since, f
	}
	since = x.Lasts(groupDisagrees, g.Name, "", 0)
	if x.Since(since) < 2*x.Threshold {
		return nil, since, f
	}
	return groupDisagrees, since, finding{
		Problem: fmt.Sprintf("The members of %s have different subscriptions: %s.",
			groupChecks.Name(g), diagnosis.Listed(g.Disagreement)),
		Cause: "Clients share the queues of each topic among all members of their group. So a member skips what only " +
			"another member's filter selects, and nobody reads the queues of a member that lacks the topic.",
		Remedy: "Give all members the same topics and filters, or give each application a group of its own.",
	}
}

// checkDeadLetters looks for recent dead letters in a topic that no group reads, as far as this node knows.
func checkDeadLetters(x diagnosis.Examination, g *anygroup.Group) (c *check, since time.Time, f finding) {
	d, lately := g.DeadLetters, 2*x.Threshold
	reads := func(other *anygroup.Group) bool { return slices.Contains(other.Topics, d.Topic) }
	if d.Messages == 0 || x.Since(time.UnixMilli(d.Newest)) > lately ||
		slices.ContainsFunc(anygroup.Latest(x.VHost), reads) {
		return nil, since, f
	}
	f.Topic, f.Commands = d.Topic, []string{x.Command("topic search", d.Topic)}
	f.Problem = fmt.Sprintf("%s gives up messages. Topic '%s' has %s, and no group reads it.",
		groupChecks.Name(g), d.Topic, diagnosis.Counted(d.Messages, "dead letter"))
	f.Cause = "Its consumers have failed at each retry of these messages. Retention removes them in the end."
	f.Remedy = fmt.Sprintf("Look for the error in the consumers' logs, and let a group process the topic. This "+
		"finding ends %s after the last dead letter.", diagnosis.Span(lately)) + diagnosis.IgnoreGroupHint
	return deadLetters, x.Lasts(deadLetters, g.Name, "", 0), f
}
