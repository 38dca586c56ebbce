package groups

import (
	"context"
	"encoding/json"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/table"
)

// SystemQueue is the type of a vhost's coordinator, which is created for the first group.
var SystemQueue = &broker.SystemQueueType{
	Name: "amq.rocketmq", PlaceholderType: "x-rocketmq", LogKind: wire.KindRocketMQ,
	Purpose: "RocketMQ groups", Feature: versions.RocketMQ,
	Open: func(s *broker.SystemQueue) queue.EngineFactory {
		return Engine(vhostOwner{s}, s.Queue.VHost().Options().Account.Tracking())
	},
	RefersTo:      (*broker.Queue).IsStream,
	Unpublishable: "it has only the offsets of RocketMQ's groups, which the groups have to commit again",
}

// Coordinate makes a request to the vhost's coordinator, on any node, and waits for the response. It repeats the
// request while no leader takes it, until the deadline of ctx, which must have one. The caller must have checked the
// permissions.
func Coordinate(ctx context.Context, v *broker.VHost, r *Request) Response {
	const pause = 50 * time.Millisecond
	deadline, _ := ctx.Deadline()
	late := time.NewTimer(time.Until(deadline))
	defer late.Stop()
	for ctx.Err() == nil && time.Now().Before(deadline) {
		if s, err := v.OpenSystemQueue(SystemQueue); err == nil {
			if response := do(s.Queue.Queue, r, late.C); response.Code != Unavailable {
				return response
			}
		}
		pulse.Sleep(ctx.Done(), pause)
	}
	return Response{Code: Unavailable}
}

// do makes one attempt at a request to the coordinator q.
func do(q *queue.Queue, r *Request, late <-chan time.Time) (response Response) {
	host := q.Engine().(*engine).host
	text, _ := json.Marshal(r) // cannot fail for this type
	if r.Operation.writes() {
		return Response{Code: Code(table.Write(host, text, late, queue.Refusal(Unavailable)))}
	}
	if answer, err := host.Ask(text, late); err != nil || json.Unmarshal(answer, &response) != nil {
		return Response{Code: Unavailable}
	}
	return response
}

// Err returns the error for the client; nil for OK.
func (c Code) Err() error {
	switch c {
	case OK:
		return nil
	case NotFound:
		return amqp.Errorf(amqp.NotFound, "there is no such group")
	case NoRoom:
		return amqp.LimitErrorf(amqp.ResourceError, "the vhost has no memory left for the user's RocketMQ groups")
	case InUse:
		return amqp.Errorf(amqp.ResourceLocked, "the group has members: stop its consumers first")
	case Recovering:
		return amqp.Errorf(amqp.ResourceError, "the group's members are reporting to a new coordinator: try again")
	}
	return amqp.Errorf(amqp.ResourceError, "no node serves the vhost's RocketMQ groups now")
}

// OffsetIn returns an offset in a stream.
func OffsetIn(q *broker.Queue, next int64) Offset {
	return Offset{Stream: q.Name(), Number: q.Number(), Log: q.Log(), Next: next}
}

// vhostOwner is the Owner of a vhost's coordinator.
type vhostOwner struct{ *broker.SystemQueue }

func (o vhostOwner) Locate(at Offset, id uint64) Offset {
	q, number := topic.StreamOfOffset(o.SystemQueue, at.Stream, at.Log, id, at.Next)
	if q != nil {
		return OffsetIn(q, at.Next)
	}
	at.Number = number
	return at
}

func (o vhostOwner) Send(address string, m *amqp.Message) {
	o.Queue.VHost().Broker().Replies.Reply(address, m)
}
