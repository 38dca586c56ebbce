package groups

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// This file is the state machine of the consumer group protocol, in which the broker assigns. Source: KIP-848.
//
// Each member has a target. A member reaches its target on its own, in its heartbeats: it first gives up what it has
// too much, then gets the group's epoch, and with that the partitions that no other member holds. Targets are not
// stored. A new leader derives them from what the members have, which moves nothing in a balanced group.

// The epochs that have a meaning of their own.
const (
	EpochJoin  = 0
	EpochLeave = -1
	EpochAway  = -2 // a static member restarts, and keeps its partitions until its session ends
)

// consumerHeartbeat handles a ConsumerHeartbeat.
func (g *group) consumerHeartbeat(now int64, r *Request) Response {
	r.Update.Owned = r.Update.Owned.sorted()
	m, code := g.consumerFor(r)
	switch {
	case code != OK:
		return Response{Code: code}
	case r.Generation == EpochAway && m.Instance != "":
		away := *m.Consumer
		away.Epoch, away.Revoking = EpochAway, nil
		g.setConsumer(m, away)
		m.touch(now)
		return Response{Epoch: EpochAway}
	case r.Generation < 0:
		g.drop(now, func(o *member) bool { return o == m })
		return Response{Epoch: r.Generation}
	}
	m.touch(now)
	c := *m.Consumer
	r.Update.applyTo(&c)
	g.subscribe(m, c)
	g.reconcile(now, m, r.Update.Owned, r.Generation == EpochJoin || g.isShare())

	c = *m.Consumer
	response := Response{Epoch: c.Epoch, Regex: c.Regex, Matched: Digest(c.Matched), Waits: !m.settled()}
	response.Waits = response.Waits || slices.ContainsFunc(c.Topics, g.lacks)
	if m.untold || r.Update.Full || r.Generation != c.Epoch {
		m.untold, response.Assigned = false, true
		for name, list := range c.Assigned {
			response.Topics = append(response.Topics, AssignedTopic{g.topics[name].ID, list})
		}
	}
	return response
}

func (g *group) lacks(topic string) bool { return g.topics[topic].Partitions == 0 }

// Digest stands for a list of topics in a Response.
func Digest(topics []string) uint64 { return xxh3.HashString(strings.Join(topics, " ")) }

// consumerFor returns the member that has sent a ConsumerHeartbeat, and adds a member that joins.
func (g *group) consumerFor(r *Request) (*member, Code) {
	if r.Generation == EpochJoin {
		return g.joinConsumer(r.Candidate)
	}
	m, code := g.member(r.Member)
	switch {
	case code != OK:
		return nil, code
	case m.IsClassic():
		return nil, UnknownMember
	case r.Generation < 0 || r.Generation == m.Consumer.Epoch:
		return m, OK
	case r.Generation == m.Consumer.PreviousEpoch && m.Consumer.Epoch != EpochAway && r.Update.Owned != nil &&
		r.Update.Owned.without(m.Consumer.Assigned) == nil:
		return m, OK // it has missed a response
	}
	return nil, FencedEpoch
}

// joinConsumer adds c, or lets c take over the partitions of the member that it replaces.
func (g *group) joinConsumer(c *Member) (*member, Code) {
	m := cmp.Or(g.byID[c.ID], g.byInstance[c.Instance])
	switch {
	case m == nil:
	case m.Instance != c.Instance:
		return nil, Fenced
	case m.ID != c.ID && !m.IsClassic() && m.Consumer.Epoch != EpochAway:
		return nil, UnreleasedInstance
	}
	if code := g.upgrade(); code != OK {
		return nil, code
	}
	return g.enter(m, *c), OK
}

// enter adds a member to a group in which the broker assigns, or replaces m if that is not nil.
func (g *group) enter(m *member, c Member) *member {
	c.Consumer = new(Consumer)
	if m == nil {
		m = &member{Member: c}
		g.add(m)
		g.retarget()
		return m
	}
	*c.Consumer = *m.Consumer
	c.Consumer.Epoch = EpochJoin
	g.membersUnsaved = g.membersUnsaved || m.ID != c.ID
	g.update(m, c)
	return m
}

func (u *Update) applyTo(c *Consumer) {
	if u.Topics != nil {
		c.Topics = *u.Topics
	}
	if u.Regex != nil {
		c.Regex, c.Matched = *u.Regex, u.Matched
	}
	c.Assignor, c.Rack = cmp.Or(u.Assignor, c.Assignor), cmp.Or(u.Rack, c.Rack)
}

// subscribe gives m the subscription of c, and brings all targets up to date.
func (g *group) subscribe(m *member, c Consumer) {
	old := m.Consumer
	if !slices.Equal(c.Topics, old.Topics) || !slices.Equal(c.Matched, old.Matched) || c.Assignor != old.Assignor {
		g.retarget()
	}
	g.setConsumer(m, c)
	g.updateTargets()
}

// setConsumer replaces the state of m, and has m saved if that is a change.
func (g *group) setConsumer(m *member, c Consumer) {
	if reflect.DeepEqual(&c, m.Consumer) {
		return
	}
	to := m.Member
	to.Consumer = &c
	m.untold = m.untold || !c.Assigned.equal(m.Consumer.Assigned)
	g.update(m, to)
	g.membersUnsaved = g.membersUnsaved || g.unsavedMember != nil && g.unsavedMember != m
	g.unsavedMember = m
}

// retarget begins a new epoch, whose targets the next heartbeat computes.
func (g *group) retarget() {
	if g.targeted || g.generation == 0 {
		g.generation++
	}
	g.targeted = false
}

// updateTargets computes the targets if the members, their subscriptions or the topics have changed.
func (g *group) updateTargets() {
	version := g.catalog.Version()
	if g.targeted && version == g.topicsVersion {
		return
	}
	topics := map[string]Topic{}
	for _, m := range g.members {
		names, _ := m.Subscription()
		for _, name := range names {
			if _, known := topics[name]; !known {
				topics[name] = g.catalog.Topic(name)
			}
		}
	}
	old := g.topics
	g.topics, g.topicsVersion = topics, version
	if g.targeted && reflect.DeepEqual(old, topics) {
		return
	}
	g.retarget()
	// Nobody has to give up the partitions of a deleted topic, even if there is a new topic of that name.
	exists := func(name string, _ int32) bool {
		was, known := old[name]
		return !known || was.ID == g.catalog.Topic(name).ID
	}
	gone := false
	for name := range old {
		gone = gone || !exists(name, 0)
	}
	for i := 0; gone && i < len(g.members); i++ {
		c := *g.members[i].Consumer
		c.Assigned, c.Revoking = c.Assigned.filter(exists), c.Revoking.filter(exists)
		g.setConsumer(g.members[i], c)
	}
	g.assign()
	g.targeted = true
}

// reconcile moves m towards its target. owned is what m reports to have; nil if it does not report. With paused the
// member does not take further partitions until it has the response. Otherwise it may be about to take them.
func (g *group) reconcile(now int64, m *member, owned Partitions, paused bool) {
	c := *m.Consumer
	gaveUp := c.Revoking != nil
	if gaveUp && !paused && (owned == nil || !c.Revoking.without(owned).equal(c.Revoking)) {
		return
	}
	excess := c.Assigned.without(m.target)
	c.Assigned = c.Assigned.without(excess)
	if paused {
		gaveUp = gaveUp || excess != nil
		excess = owned.filter(func(t string, i int32) bool { return excess.has(t, i) || c.Revoking.has(t, i) })
	}
	c.Revoking, m.revokeBy = excess, now+int64(m.RebalanceTimeout)
	if gaveUp && c.Epoch == g.generation { // a commit from before must not count any more
		g.generation++
	}
	if excess == nil {
		c.Assigned = m.target.without(g.held(m))
	}
	if (excess == nil || c.Epoch == EpochJoin) && c.Epoch != g.generation {
		if gaveUp || c.Epoch == EpochJoin {
			c.CommitsFrom = g.generation
		}
		c.PreviousEpoch, c.Epoch = c.Epoch, g.generation
	}
	g.setConsumer(m, c)
}

// held returns the partitions in the target of m that other members still have.
func (g *group) held(m *member) Partitions {
	if g.isShare() {
		return nil
	}
	return m.target.without(m.Consumer.Assigned).filter(func(topic string, index int32) bool {
		return slices.ContainsFunc(g.members, func(o *member) bool {
			return o != m && (o.Consumer.Assigned.has(topic, index) || o.Consumer.Revoking.has(topic, index))
		})
	})
}

// settled reports whether m has reached its target.
func (m *member) settled() bool {
	return m.Consumer.Revoking == nil && m.Consumer.Assigned.equal(m.target)
}

// consumerState returns the State of a group in which the broker assigns.
func (g *group) consumerState() State {
	switch {
	case len(g.members) == 0:
		return Empty
	case !g.targeted:
		return Assigning
	case slices.ContainsFunc(g.members, func(m *member) bool { return !m.settled() }):
		return Reconciling
	}
	return Stable
}

// consumerMayCommit checks the epoch of a commit. An earlier epoch counts unless m has given up partitions since.
func (m *member) consumerMayCommit(epoch int32) Code {
	switch {
	case m.Consumer.CommitsFrom <= epoch && epoch <= m.Consumer.Epoch:
		return OK
	case m.IsClassic():
		return IllegalGeneration
	}
	return StaleEpoch
}
