package groups

import (
	"cmp"
	"slices"
	"time"
	"weak"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/queue"
)

// SystemQueue is the type of a vhost's coordinator, which is created for the first group.
var SystemQueue = &broker.SystemQueueType{
	Name: "amq.kafka", PlaceholderType: "x-kafka", LogKind: wire.KindKafka,
	Purpose: "Kafka groups", Feature: versions.Kafka,
	Open: func(s *broker.SystemQueue) queue.EngineFactory {
		v := s.Queue.VHost()
		return Engine(&vhostOwner{SystemQueue: s, vhost: v}, v.Options().Account.Tracking())
	},
	RefersTo:      (*broker.Queue).IsStream,
	Unpublishable: "it has only the offsets of Kafka's groups, which the groups have to commit again",
	InUse:         func(s *broker.SystemQueue) bool { return ClientOf(s.Queue.Queue).Rebalancing() },
}

func init() { SystemQueue.Outcome = outcome } // which refers to SystemQueue

// Coordinator returns the queue of the vhost's coordinator; nil if the vhost has never had a group.
func Coordinator(v *broker.VHost) *broker.Queue {
	if s := v.SystemQueue(SystemQueue); s != nil {
		return s.Queue
	}
	return nil
}

// coordinatorTimeout is longer than the time for which a queue waits for a leader.
const coordinatorTimeout = (queue.LeaderTimeout + 2000) * time.Millisecond

// coordinate makes a request to the vhost's coordinator, and waits for the response. It works on any node. The caller
// must have checked the permissions for the streams of the request.
func coordinate(v *broker.VHost, r *Request) Response {
	if r.creates() {
		v.OpenSystemQueue(SystemQueue) // after an error the client tries again
	} else if Coordinator(v) == nil && v.Broker().KnowsRoutes() && Coordinator(v) == nil {
		return WithoutGroups(r)
	}
	q := Coordinator(v)
	if q == nil {
		return Response{Code: NotCoordinator}
	}
	late := time.NewTimer(coordinatorTimeout)
	defer late.Stop()
	response := ClientOf(q.Queue).Do(r, late.C)
	if response.Code == OtherType {
		response.Code = NotFound
	}
	return response
}

// Coordinate makes a request about one group, on any node, and waits for the response. It sets the Caller of r. A user
// may use the groups that the user has created, until another user joins. For any other group the user needs a
// permission for a queue of the group's name: configure to change or delete it, and otherwise read.
func Coordinate(a broker.Access, r *Request) Response {
	may := broker.Access.MayRead
	if r.Operation == DeleteGroup || r.Operation == Configure {
		may = broker.Access.MayConfigure
	}
	r.Caller = Caller{User: a.User.UserName, Trusted: may(a, auth.Queue, r.Group) == nil}
	effect, removes := removals[r.Operation]
	if !removes {
		return coordinate(a.VHost, r)
	}
	done, _ := a.Admit(effect, r.Group) // the coordinator checks the permission
	var response Response
	if r.Operation == DeleteGroup {
		response.Code = prepareDeletion(a, r)
	}
	if response.Code == OK {
		response = coordinate(a.VHost, r)
	}
	done(errorOf(response.Code, r))
	return response
}

var removals = map[Operation]admission.Effect{
	DeleteGroup: admission.DeleteGroup, DeleteOffsets: admission.DeleteOffsets,
}

// ListUsable returns the groups that the user may use. It calls between after each page of them but the last. For
// configured see Request.
func ListUsable(a broker.Access, configured bool, between func()) (groups []Group, code Code) {
	r := Request{Operation: List, Caller: Caller{Trusted: true}, Paged: true, Configured: configured}
	for {
		page := coordinate(a.VHost, &r)
		if page.Code != OK {
			return nil, page.Code
		}
		unwanted := func(g Group) bool { return g.Name < r.Group || !MayUse(a, &g) } // see Request.Paged
		groups = append(groups, slices.DeleteFunc(page.Groups, unwanted)...)
		if page.Next == "" {
			return groups, OK
		}
		r.Group = page.Next
		between()
	}
}

// MayUse reports whether Coordinate would let the user join g.
func MayUse(a broker.Access, g *Group) bool {
	return g.Creator == a.User.UserName && !g.Shared || a.MayRead(auth.Queue, g.Name) == nil
}

// vhostOwner is the Owner of a vhost's coordinator.
type vhostOwner struct {
	*broker.SystemQueue
	vhost    *broker.VHost
	warnings lograte.Limiter[string] // by user
}

func (o *vhostOwner) Topic(name string) Topic {
	if t := topic.Find(o.vhost, name); t != nil {
		return Topic{t.ID, len(t.Partitions)}
	}
	return Topic{}
}

func (o *vhostOwner) Version() any { return weak.Make(o.vhost.Table()) }

func (o *vhostOwner) Number(offset *Offset, id uint64) uint64 {
	q, number := topic.StreamOfOffset(o.SystemQueue, offset.Stream, cmp.Or(offset.Log, offset.Number), id, offset.Next)
	if q == nil {
		return number
	}
	now := OffsetIn(q)
	offset.Stream, offset.Log = now.Stream, now.Log
	return now.Number
}

// OffsetIn returns the offset 0 in a stream.
func OffsetIn(q *broker.Queue) Offset {
	o := Offset{Stream: q.Name(), Number: q.Number()}
	if log := q.Log(); log != o.Number {
		o.Log = log
	}
	return o
}

func (o *vhostOwner) NoRoom(kind, name, user, limit string) {
	if limit == queue.LimitOfNode {
		o.vhost.Options().Account.Tracking().Count()
	}
	if skipped, ok := o.warnings.Allow(user); ok {
		attrs := append([]any{kind, name, "user", user, "limit", limit}, skipped...)
		o.vhost.Broker().Log().With("vhost",
			o.vhost.Name).Warn("limit reached: a Kafka group or transaction cannot grow", attrs...)
	}
}
