package groups

import (
	"cmp"
	"maps"
	"slices"
)

// The assignors of the broker, by Kafka's names.
const (
	// Uniform gives the members equally many partitions, and moves as few as it can. It is the default.
	Uniform = "uniform"
	// Range gives a member the same numbers in all topics with the same subscribers and as many partitions.
	Range = "range"
)

// assignor returns the assignor that most members have asked for.
func (g *group) assignor() string {
	votes := map[string]int{}
	for _, m := range g.members {
		votes[m.Consumer.Assignor]++
	}
	if votes[Range] > votes[Uniform] {
		return Range
	}
	return Uniform
}

// A topicPlan has the future owners of a topic's partitions.
type topicPlan struct {
	name        string
	subscribers []*member
	owners      []*member // by partition; nil: none yet
}

// assign sets the targets of all members.
func (g *group) assign() {
	if g.isShare() {
		g.assignAll()
		return
	}
	plans := g.plans()
	if g.assignor() == Range {
		assignRanges(plans)
	} else {
		assignUniformly(plans, len(g.members))
	}
	for _, m := range g.members {
		m.target = nil
	}
	for _, p := range plans {
		for index, m := range p.owners {
			m.target.add(p.name, int32(index))
		}
	}
}

// plans returns the subscribed topics that exist, sorted by name, with the owners of the last targets.
func (g *group) plans() []*topicPlan {
	byName := map[string]*topicPlan{}
	for _, m := range g.members {
		names, _ := m.Subscription()
		for _, name := range names {
			p := byName[name]
			if p == nil {
				p = &topicPlan{name: name, owners: make([]*member, g.topics[name].Partitions)}
				byName[name] = p
			}
			if n := len(p.subscribers); n == 0 || p.subscribers[n-1] != m {
				p.subscribers = append(p.subscribers, m)
			}
			for _, index := range m.target[name] {
				if index >= 0 && int(index) < len(p.owners) {
					p.owners[index] = m
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *topicPlan) int { return cmp.Compare(a.name, b.name) })
}

func assignRanges(plans []*topicPlan) {
	for _, p := range plans {
		slices.SortFunc(p.subscribers, func(a, b *member) int { // a static member keeps its place across a restart
			return cmp.Compare(cmp.Or(a.Instance, a.ID), cmp.Or(b.Instance, b.ID))
		})
		rest := p.owners
		for i, m := range p.subscribers {
			left := len(p.subscribers) - i
			for range (len(rest) + left - 1) / left {
				rest[0], rest = m, rest[1:]
			}
		}
	}
}

// assignUniformly first deals out the partitions without owners. Then it moves partitions to subscribers that have at
// least two fewer than the owner, and begins with the owners that have more than their share.
func assignUniformly(plans []*topicPlan, members int) {
	load, total := map[*member]int{}, 0
	for _, p := range plans {
		total += len(p.owners)
		for _, m := range p.owners {
			load[m]++
		}
	}
	pass := func(above int) (moved bool) {
		for _, p := range plans {
			byLoad := func(a, b *member) int { return cmp.Compare(load[a], load[b]) }
			least := slices.MinFunc(p.subscribers, byLoad)
			for i, owner := range p.owners {
				if owner == nil || load[owner] > max(above, load[least]+1) {
					load[owner]--
					load[least]++
					p.owners[i], least, moved = least, slices.MinFunc(p.subscribers, byLoad), true
				}
			}
		}
		return moved
	}
	pass(total)
	pass((total + members - 1) / members)
	pass(total / members)
	const passesMax = 8 // only members with different subscriptions need any
	for i := 0; i < passesMax && pass(0); i++ {
	}
}
