// Package groups shows every kind of consumer group in one form: a name with positions in partitions, and their lag.
// It has the calls of the management API that list, describe, reset and delete groups. It knows subscriptions and the
// stored offsets of streams itself, and each protocol adds its own Kind.
//
// The positions of one group may be on several nodes. Each node surveys its part, and the node that has the request
// joins the parts. A Monitor repeats the survey in the background. Its samples give the lag in time and the history of
// the lag, and the diagnosis and the metrics read them without waiting.
package groups

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// A Kind is a way in which consumers share work and keep their position.
type Kind struct {
	Name string // in the API and the metrics
	// Survey returns this node's parts of the groups of a vhost. It may wait until ctx ends.
	Survey func(ctx context.Context, v *broker.VHost) []*Group
	// Reset gives a whole group new positions, on any node. It checks the permissions for the group; the caller has
	// checked those for the streams. With dryRun it only checks. Reset is nil if groups of this kind have no reset.
	Reset func(a broker.Access, g *Group, moves []Move, dryRun bool) error
	// Delete deletes a group without members, on any node. It checks the permissions. It is nil if the kind has none.
	Delete func(a broker.Access, name string) error
}

// Builtin are the kinds that belong to no protocol.
var Builtin = []Kind{{Name: subscriptionKind, Survey: subscriptions}, {Name: "stream", Survey: storedOffsets}}

// A Group is a group, or one node's part of it. Nodes send it to each other as JSON.
type Group struct {
	Kind, VHost, Name string
	Type              string   `json:",omitempty"` // a variant of the kind
	User              string   `json:",omitempty"` // who has created it
	Queue             string   `json:",omitempty"` // that is the group
	Topics            []string `json:",omitempty"`
	Members           int      `json:",omitempty"` // that are connected; at least 1 if there are some of unknown number
	Rebalancing       bool     `json:",omitempty"`
	Generation        int32    `json:",omitempty"` // rises with each rebalance

	Positions []Position `json:",omitempty"`
	// Partitions is the number of positions that the whole group has, if this node knows more than its own.
	Partitions int `json:",omitempty"`
	// Prefix, unless it is "", claims the subscriptions whose names are this prefix and their topic.
	Prefix string `json:",omitempty"`

	DeadLetters DeadLetters `json:",omitzero"`
	// Disagreement describes a member for each set of subscriptions, if the members need the same set and have several.
	Disagreement []string `json:"-"`

	History []int64 `json:",omitempty"` // samples of the lag, the newest first; only on request

	// Visible reports whether the user, who may see the vhost, may see the group; nil: yes.
	Visible func(*rest.Request) bool `json:"-"`
}

// DeadLetters are the messages that a group has given up, if they have a topic of their own.
type DeadLetters struct {
	Topic    string // "": there is none, or a partition's leader has not answered
	Messages uint64
	Newest   int64 // when it was stored, in Unix milliseconds
}

// A Position is a group's place in one partition.
type Position struct {
	Topic     string
	Partition int    `json:",omitempty"`
	Stream    string `json:",omitempty"` // "" if the messages are in the group's own queue
	Offset    int64  // to read next; negative: the group has none
	Lag       uint64 `json:",omitempty"` // messages from Offset to the end
	Unknown   bool   `json:",omitempty"` // the end, and so the lag, is unknown
	Held      bool   `json:"-"`          // the group has read all up to an open transaction
	Left      bool   `json:"-"`          // the group has members, but they do not read the topic any more
	Age       int64  `json:",omitempty"` // milliseconds since the oldest of these messages was stored; 0: unknown
	Client    string `json:",omitempty"` // of the member that reads the partition
	User      string `json:",omitempty"` // if each user has a position of its own

	// Only of a subscription:
	Node  string `json:",omitempty"` // that leads it
	Queue string `json:",omitempty"`
	Part  *int   `json:",omitempty"` // of a partitioned queue
}

// MarkerLag is the lag that a consumer at the end of a partition may show: the marker of a transaction has an offset.
const MarkerLag = 1

// PositionAt returns the Position for a committed offset. The caller has looked for the end of its partition.
func PositionAt(at topic.Position) Position {
	lag, known := at.Lag()
	return Position{
		Topic: cmp.Or(at.Topic, at.Stream.Name()), Partition: at.Index, Stream: at.Stream.Name(),
		Offset: at.Committed, Lag: lag, Unknown: !known && at.Committed >= 0,
		Held: at.Stable < at.End && at.Committed+MarkerLag >= int64(at.Stable),
	}
}

// An id identifies a group.
type id struct{ name, vhost, kind string }

func (g *Group) id() id { return id{g.Name, g.VHost, g.Kind} }

// Lag returns the sum of the positions' lags, and their highest Age. ok is false if a position is missing or unknown.
func (g *Group) Lag() (messages uint64, age int64, ok bool) {
	ok = len(g.Positions) >= g.Partitions
	for _, p := range g.Positions {
		messages, age, ok = messages+p.Lag, max(age, p.Age), ok && !p.Unknown
	}
	return messages, age, ok
}

// add adds another part of the group, or a subscription that the group claims.
func (g *Group) add(part *Group) {
	g.Topics = append(g.Topics, part.Topics...)
	g.Positions = append(g.Positions, part.Positions...)
	g.History = append(g.History, make([]int64, max(0, len(part.History)-len(g.History)))...)
	for i, lag := range part.History {
		g.History[i] += lag
	}
}

// join returns the whole groups for the parts of all nodes, sorted by name. It changes the parts.
func join(parts []*Group) (all []*Group) {
	type prefix struct{ vhost, text string }
	byID, claims := map[id]*Group{}, map[prefix]*Group{}
	for _, part := range parts {
		g := byID[part.id()]
		if g == nil {
			byID[part.id()], all = part, append(all, part)
		} else {
			g.add(part)
			g.Members, g.Partitions = max(g.Members, part.Members), max(g.Partitions, part.Partitions)
		}
		if part.Prefix != "" {
			claims[prefix{part.VHost, part.Prefix}] = byID[part.id()]
		}
	}
	all = slices.DeleteFunc(all, func(s *Group) bool {
		if s.Kind != subscriptionKind {
			return false
		}
		text, named := strings.CutSuffix(s.Name, s.Topics[0])
		g := claims[prefix{s.VHost, text}]
		if named && g != nil {
			g.add(s)
			g.Partitions += s.Partitions
		}
		return named && g != nil
	})
	for _, g := range all {
		g.Topics = slices.Compact(slices.Sorted(slices.Values(g.Topics)))
		slices.SortStableFunc(g.Positions, func(a, b Position) int {
			return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
	slices.SortFunc(all, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Kind, b.Kind))
	})
	return all
}

// survey returns this node's parts of all groups of a vhost.
func survey(ctx context.Context, kinds []Kind, v *broker.VHost) (all []*Group) {
	for _, k := range kinds {
		for _, g := range k.Survey(ctx, v) {
			g.Kind, g.VHost = k.Name, v.Name
			all = append(all, g)
		}
	}
	return all
}
