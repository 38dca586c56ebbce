package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// Times in milliseconds.
const (
	renewEvery = int64(RenewEvery / time.Millisecond)
	memberLife = 3*renewEvery + 1000 // without a renewal, as after the loss of the member's node
	grace      = renewEvery + 2000   // in which all members reach a new leader
)

// ProducerGroupHeader is the header of a transactional message with the group whose members get its checks.
const ProducerGroupHeader = "PGROUP"

// membership has the members of all groups.
type membership struct {
	groups  map[groupKey]*group // those that have members
	changed map[string]struct{} // the consumer groups whose members have changed in this batch

	graceUntil int64               // no member expires sooner
	recovered  map[string]struct{} // until then: the groups from the log
}

type groupKey struct {
	name     string
	producer bool
	owner    string // of a group of producers: see system.OwnerName
}

type group struct {
	members map[string]*member // by client id
	asked   string             // the client id that has got the last check
}

type member struct {
	Member
	user    string
	renewed int64
}

func keyOf(r *Request) groupKey {
	if r.Member.Producer {
		return groupKey{r.Group, true, system.OwnerName(r.User)}
	}
	return groupKey{name: r.Group}
}

// membersOf returns the members of a group, which the caller must not change.
func (x *engine) membersOf(k groupKey) map[string]*member {
	if g := x.groups[k]; g != nil {
		return g.members
	}
	return nil
}

func (x *engine) join(now int64, r *Request) Code {
	k, more := keyOf(r), r.Member.Memory()
	old := x.membersOf(k)[r.Member.Client]
	if old != nil {
		more -= old.Memory()
	}
	switch {
	case old != nil && r.Operation == Renew && old.Address != r.Member.Address:
		return Replaced
	case !x.hasRoom(r.User, more):
		return NoRoom
	case old != nil:
		x.charge(old.user, -old.Memory())
	case x.groups[k] == nil:
		x.groups[k] = &group{members: map[string]*member{}}
	}
	if old == nil || old.Address != r.Member.Address { // a client that has reconnected may have missed a change
		x.markChanged(k)
	}
	x.groups[k].members[r.Member.Client] = &member{r.Member, r.User, now}
	x.charge(r.User, r.Member.Memory())
	return OK
}

func (x *engine) leave(r *Request) {
	k := keyOf(r)
	if m := x.membersOf(k)[r.Member.Client]; m != nil && (r.Member.Address == "" || r.Member.Address == m.Address) {
		x.remove(k, m)
	}
}

func (x *engine) remove(k groupKey, m *member) {
	members := x.groups[k].members
	delete(members, m.Client)
	if len(members) == 0 {
		delete(x.groups, k)
	}
	x.charge(m.user, -m.Memory())
	x.markChanged(k)
}

func (x *engine) markChanged(k groupKey) {
	if !k.producer {
		x.changed[k.name] = struct{}{}
	}
}

func (x *engine) expireMembers(now int64) {
	if now < x.graceUntil {
		return
	}
	if len(x.recovered) > 0 { // their members have been refused the list
		maps.Copy(x.changed, x.recovered)
		x.recovered = map[string]struct{}{}
	}
	for k, g := range x.groups {
		for _, m := range g.members {
			if now-m.renewed > memberLife {
				x.remove(k, m)
			}
		}
	}
}

// notify tells the members of the changed groups to share their queues anew.
func (x *engine) notify() {
	for name := range x.changed {
		if members := x.membersOf(groupKey{name: name}); members != nil && !x.isRecovering(name) {
			m := table.Compose([]byte(name))
			for _, to := range members {
				x.owner.Send(to.Address, m)
			}
			m.Release(1)
		}
	}
	clear(x.changed)
}

func (x *engine) isRecovering(name string) bool {
	_, is := x.recovered[name]
	return is
}

func (x *engine) listMembers(name string) Response {
	if x.isRecovering(name) {
		return Response{Code: Recovering}
	}
	return Response{Members: slices.Sorted(maps.Keys(x.membersOf(groupKey{name: name})))}
}

// findSubscription returns the subscription with the version that r names, or else the newest.
func (x *engine) findSubscription(r *Request) Response {
	found := Response{Code: NotFound}
	for _, m := range x.membersOf(groupKey{name: r.Group}) {
		for _, s := range m.Subscriptions {
			switch {
			case s.Topic != r.Subscription.Topic:
			case s.Version == r.Subscription.Version:
				return Response{Subscription: s}
			case found.Code != OK || s.Version > found.Subscription.Version:
				found = Response{Subscription: s}
			}
		}
	}
	return found
}

// passCheck sends the check of a transaction to a producer of its group. The producers take turns, because one of them
// may be unable to decide.
func (x *engine) passCheck(m *amqp.Message) {
	name := amqp.Headers(m.Header).Text(ProducerGroupHeader, nil)
	g := x.groups[groupKey{string(name), true, dedup.OwnerOf(m)}]
	if g == nil {
		return
	}
	clients := slices.Sorted(maps.Keys(g.members))
	next, found := slices.BinarySearch(clients, g.asked)
	if found {
		next++
	}
	g.asked = clients[next%len(clients)]
	x.owner.Send(g.members[g.asked].Address, m)
}
