package broker

import (
	"cmp"
	"time"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/coordinator"
	"github.com/warrenmq/warren/queue/table"
)

// Kafka's consumer groups and their offsets are in one system queue per vhost: see package coordinator. Like the MQTT
// store, that queue belongs to an internal exchange, which is created for the first group.

// KafkaGroups is the name of the internal exchange that holds the coordinator.
const KafkaGroups = "amq.kafka"

// newCoordinatorSpec returns the exchange for a new coordinator, or for a coordinator from a backup.
func newCoordinatorSpec(restored restoredRange) exchange.Spec {
	args := newNumberingArgs(restored)
	return exchange.Spec{Name: KafkaGroups, Type: exchange.KafkaType, Durable: true, Internal: true, Args: args}
}

// Coordinator returns the queue of the vhost's coordinator; nil if the vhost has never had a group of Kafka's.
func (v *VHost) Coordinator() *Queue { return v.ownQueue(KafkaGroups, exchange.KafkaType) }

// RebalancesGroups reports whether q is a coordinator for which coordinator.Client.Rebalancing is true.
func (q *Queue) RebalancesGroups() bool {
	return q == q.vhost.Coordinator() && coordinator.ClientOf(q.Queue).Rebalancing()
}

// coordinatorTimeout is longer than the time for which a queue waits for a leader.
const coordinatorTimeout = (queue.LeaderTimeout + 2000) * time.Millisecond

// Coordinate makes a request to the vhost's coordinator, and waits for the response. It works on any node. The caller
// must have checked the permissions for the streams of the request.
func (v *VHost) Coordinate(r *coordinator.Request) coordinator.Response {
	q := v.Coordinator()
	if q == nil && r.Operation.CreatesGroups() {
		q, _ = v.openOwnQueue(newCoordinatorSpec(restoredRange{}), versions.Kafka) // the client tries again
	} else if q == nil && v.broker.KnowsRoutes() && v.Coordinator() == nil {
		return coordinator.WithoutGroups(r)
	}
	if q == nil {
		return coordinator.Response{Code: coordinator.NotCoordinator}
	}
	late := time.NewTimer(coordinatorTimeout)
	defer late.Stop()
	return coordinator.ClientOf(q.Queue).Do(r, late.C)
}

// Coordinate is VHost.Coordinate for a request about one group, and sets the Caller of r. A user may use the groups
// that the user has created, until another user joins. For any other group the user needs a permission for a queue of
// the group's name: configure to delete, and otherwise read.
func (a Access) Coordinate(r *coordinator.Request) coordinator.Response {
	may, deletes := Access.MayRead, r.Operation == coordinator.DeleteGroup
	if deletes {
		may = Access.MayConfigure
	}
	r.Caller = coordinator.Caller{User: a.User.UserName, Trusted: may(a, auth.Queue, r.Group) == nil}
	if deletes && !r.Caller.Trusted {
		if code := a.mayDeleteOffsets(r.Group); code != coordinator.OK {
			return coordinator.Response{Code: code}
		}
	}
	return a.VHost.Coordinate(r)
}

// mayDeleteOffsets keeps the creator of a group from deleting another user's offsets in streams that the creator may
// not read.
func (a Access) mayDeleteOffsets(group string) coordinator.Code {
	response := a.Coordinate(&coordinator.Request{Operation: coordinator.Describe, Group: group, WithOffsets: true})
	for _, g := range response.Groups {
		for _, o := range g.Offsets {
			if a.MayRead(auth.Queue, o.Stream) != nil {
				return coordinator.NotAuthorized
			}
		}
	}
	return response.Code
}

// MayUseKafkaGroup reports whether Coordinate would let the user join g.
func (a Access) MayUseKafkaGroup(g *coordinator.Group) bool {
	return g.Creator == a.User.UserName && !g.Shared || a.MayRead(auth.Queue, g.Name) == nil
}

// forgetOffsets deletes the offsets of Kafka's groups in q, which has left the table of its vhost.
func (q *Queue) forgetOffsets() {
	if groups := q.vhost.Coordinator(); groups != nil && q.IsStream() {
		table.ReferencesOf(groups.Queue).Deleted(q.number)
	}
}

// renameOffsets gives the offsets of Kafka's groups in q its new name.
func (q *Queue) renameOffsets(name string) {
	if groups := q.vhost.Coordinator(); groups != nil && q.IsStream() {
		table.ReferencesOf(groups.Queue).Renamed(q.number, name)
	}
}

// coordinatorOwner is the owner of a coordinator.
type coordinatorOwner struct {
	systemOwner
	numbering
	warnings lograte.Limiter[string] // by user
}

// coordinatorEngine returns the engine and the owner of q, a coordinator.
func (q *Queue) coordinatorEngine(base systemOwner) (queue.EngineFactory, queue.Owner) {
	owner := &coordinatorOwner{systemOwner: base, numbering: numberingOf(&q.system.spec)}
	return coordinator.Engine(owner, q.vhost.account.Tracking()), owner
}

// ID implements coordinator.Owner, like Number and NoRoom.
func (o *coordinatorOwner) ID() uint64 { return o.id }

func (o *coordinatorOwner) Number(offset *coordinator.Offset, id uint64) uint64 {
	q := o.streamOf(offset, id)
	if q == nil && id == o.id {
		if o.vhost.broker.awaitsQueue(offset.Number) {
			return offset.Number
		}
		q = o.streamOf(offset, id) // the restore may have ended just now
	}
	if q == nil {
		return 0
	}
	offset.Stream, offset.Log = q.Name(), 0
	if log := q.Log(); log != q.number {
		offset.Log = log
	}
	return q.number
}

// streamOf returns the stream of an offset in a record of the coordinator id; nil if that stream is deleted.
func (o *coordinatorOwner) streamOf(offset *coordinator.Offset, id uint64) *Queue {
	t := o.vhost.Table()
	// An empty stream leaves no log in the quarantine, and the offset 0 skips nothing in any stream.
	if q, ok := t.Queue(offset.Stream); ok && q.Stream && id != o.id && !o.isRestored() && offset.Next == 0 {
		return QueueOf(q)
	}
	return o.find(t, offset.Stream, cmp.Or(offset.Log, offset.Number), id)
}

func (o *coordinatorOwner) NoRoom(group, user, limit string) {
	if limit == queue.LimitOfNode {
		o.vhost.account.Tracking().Count()
	}
	if skipped, ok := o.warnings.Allow(user); ok {
		attrs := append([]any{"group", logging.Clean(group), "user", logging.Clean(user), "limit", limit}, skipped...)
		o.vhost.broker.opt.Log.With("vhost", o.vhost.Name).Warn("limit reached: a Kafka group cannot grow", attrs...)
	}
}
