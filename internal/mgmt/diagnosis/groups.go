package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/groups"
)

// GroupChecks has the checks for the groups of a protocol whose consumers commit offsets.
type GroupChecks struct {
	protocol           connection.Protocol // its label is the name of its groups.Kind
	message, partition string              // in the protocol's terms
	abandoned, lag     *Check
}

// NewGroupChecks adds the checks of a protocol, as NewCheck does. message and partition are the protocol's terms.
func NewGroupChecks(p connection.Protocol, message, partition string) *GroupChecks {
	return &GroupChecks{p, message, partition,
		NewCheck(p.Label+"_group_abandoned", p.Name+" group without consumers"),
		NewCheck(p.Label+"_group_lag", "Lagging "+p.Name+" group"),
	}
}

// A GroupCheck returns its finding about a group; a nil Check if there is none.
type GroupCheck func(Examination, *groups.Group) (*Check, time.Time, Finding)

// ReportFirst reports the first finding of some checks, for each of the protocol's groups that this node coordinates.
func (k *GroupChecks) ReportFirst(x Examination, checks ...GroupCheck) {
	for _, g := range groups.Latest(x.VHost) {
		if g.Kind != k.protocol.Label || x.Ignores(g.Name) {
			continue
		}
		reported := false
		for _, look := range checks {
			c, since, f := look(x, g) // each check has to see each pass
			if c == nil || reported {
				continue
			}
			f.Group, f.Protocol = g.Name, k.protocol.Label
			f.Commands = append(f.Commands, x.Command("group describe", g.Name))
			if f.Topic == "" && len(g.Topics) == 1 {
				f.Topic = g.Topics[0]
			}
			x.Report(c, since, f.OnlyFor(g.Visible))
			reported = true
		}
	}
}

// IgnoreGroupHint ends the remedies for conditions of a group that an application may intend.
const IgnoreGroupHint = " If this is intended, add the group to the setting warren.doctor.ignored_queues."

// Name names a group at the start of a sentence.
func (k *GroupChecks) Name(g *groups.Group) string {
	return fmt.Sprintf("%s group '%s' in vhost '%s'", k.protocol.Name, g.Name, g.VHost)
}

// Abandoned is the GroupCheck for a group that has messages to read, but neither members nor commits.
func (k *GroupChecks) Abandoned(x Examination, g *groups.Group) (c *Check, since time.Time, f Finding) {
	var committed uint64
	behind := false
	for _, p := range g.Positions {
		committed, behind = committed+uint64(p.Offset), behind || p.Lag > groups.MarkerLag
	}
	if g.Members > 0 || !behind {
		return nil, since, f
	}
	since = x.Lasts(k.abandoned, g.Name, "", committed)
	if x.Since(since) < 2*x.Threshold { // a consumer outside the group may commit that rarely
		return nil, since, f
	}
	return k.abandoned, since, Finding{
		Problem: fmt.Sprintf("%s, and has had no members for %s.", k.isBehind(g), span(x.Since(since))),
		Cause:   "Its consumers have stopped, or cannot connect. Retention does not wait for the group.",
		Remedy: "Start the consumers. If the group is gone for good, remove it with mqctl group delete." +
			IgnoreGroupHint,
	}
}

// Lags is the GroupCheck for partitions in which a group falls behind. It allows twice the threshold, because the
// offsets are those of the commits: Kafka Streams commits every 30 seconds.
func (k *GroupChecks) Lags(x Examination, g *groups.Group) (c *Check, since time.Time, f Finding) {
	var slow, stuck []string
	for _, p := range g.Positions {
		if p.Lag <= groups.MarkerLag || p.Held || p.Left { // an open transaction has its own finding
			continue
		}
		began, lagging := x.Lags(k.lag, g.Name, p.Stream, uint64(p.Offset)+p.Lag, p.Lag)
		moved := x.Lasts(k.lag, g.Name, "\x00"+p.Stream, uint64(p.Offset))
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
	f.Problem = k.isBehind(g) + "."
	f.Cause = fmt.Sprintf("With %s it has not kept up in the last %s, in %d of %s: %s.", counted(g.Members, "member"),
		span(x.Since(since)), len(slow), counted(len(g.Positions), k.partition), listedAll(slow))
	switch {
	case stuck != nil:
		f.Cause = fmt.Sprintf("It has committed nothing in %s. The consumer hangs, fails at the same %s again and "+
			"again, or does not commit.", listedAll(stuck), k.message)
		f.Remedy = fmt.Sprintf("Look for the error in that consumer's log. To pass over a %s, stop the group and use "+
			"mqctl group reset.", k.message)
	case 2*len(slow) <= len(g.Positions) && g.Members > 1:
		f.Remedy = fmt.Sprintf("These %ss have a slow member, or the busiest keys. Speed that member up, or spread "+
			"the keys.", k.partition)
	case g.Members < len(g.Positions):
		f.Remedy = fmt.Sprintf("Start more consumers, up to one for each %s, or speed them up.", k.partition)
	default:
		f.Remedy = fmt.Sprintf("Each %s has a consumer of its own. Speed them up, or add %[1]ss and consumers.",
			k.partition)
	}
	f.Remedy += IgnoreGroupHint
	return k.lag, since, f
}

func (k *GroupChecks) isBehind(g *groups.Group) string {
	lag, age, _ := g.Lag()
	text := k.Name(g) + " is " + counted(lag, k.message)
	if age > 0 {
		text += " and " + span(time.Duration(age)*time.Millisecond)
	}
	return text + " behind"
}
