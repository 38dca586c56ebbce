package queues

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// queueAction handles RabbitMQ 3.x's actions on mirrored queues. On a single node each queue counts as synchronised.
func queueAction(r *rest.Request) error {
	q, err := r.Queue()
	if err != nil {
		return rest.ErrNoQueue
	}
	b := r.ReadJSON()
	b.Require("action")
	action := b.String("action", "")
	if b.Err != nil {
		return b.Err
	}
	if action != "sync" && action != "cancel_sync" {
		return rest.BadRequest("the action '%s' is neither sync nor cancel_sync", action)
	}
	if c := r.Cluster(); c != nil {
		for part := range q.Parts {
			err = cmp.Or(err, c.Synchronise(r.Context(), part.Number(), action == "sync"))
		}
	}
	return r.NoContentUnless(rest.Conflict(err))
}

// getQuorumStatus lists the members of a quorum queue, in the format of RabbitMQ 4.
func getQuorumStatus(r *rest.Request) error {
	q, err := r.QueueOrPart()
	if err != nil {
		return err
	}
	switch t := q.Config().Type; {
	case t == queue.Stream:
		return writeNoQuorumQueue(r, "not_quorum_queue")
	case t != queue.Quorum:
		return writeNoQuorumQueue(r, "classic_queue_not_supported")
	}
	at := r.Copies(q)
	return rest.WriteList(r, view.Source[string]{Items: at.Members(), Put: func(e *view.Encoder, node string) {
		state := "follower"
		switch {
		case slices.Contains(at.Down, node):
			state = "nodedown"
		case node == at.Leader:
			state = "leader"
		}
		e.String("Node Name", node)
		e.String("Raft State", state)
		e.String("Membership", "voter")
	}})
}

// writeNoQuorumQueue responds as RabbitMQ does for another type of queue: like a failed health check.
func writeNoQuorumQueue(r *rest.Request, reason string) error {
	r.SetStatus(http.StatusServiceUnavailable)
	return r.WriteObject(func(e *view.Encoder) {
		e.String("status", "failed")
		e.String("reason", reason)
	})
}

// refuseManualPlacement returns the error that RabbitMQ returns if its settings forbid placing queues by hand.
func refuseManualPlacement(r *rest.Request) error {
	return rest.NewError(http.StatusMethodNotAllowed, "method_not_allowed",
		"The cluster places the replicas of queues automatically: "+
			"x-quorum-initial-group-size or the policy's ha-mode and ha-params define them.")
}

// writeMirrorLag writes the number of messages that each mirror lacks, for a queue that this node leads. This member is
// Warren's own.
func writeMirrorLag(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	if q.IsStream() {
		writeStreamMirrors(r, e, q)
		return
	}
	if c := r.Cluster(); c != nil {
		lag := c.MirrorLag(q.Number())
		for _, node := range r.Copies(q).Down { // the leader keeps no messages for a mirror that is down
			delete(lag, node)
		}
		writeMirrorDetails(e, lag, func(n int) { e.Int("messages_behind", int64(n)) })
	}
}

// writeMirrorDetails writes an object for each mirror, with its name and the members that put writes.
func writeMirrorDetails[T any](e *view.Encoder, mirrors map[string]T, put func(T)) {
	if len(mirrors) == 0 {
		return
	}
	for _, node := range view.Objects(e, "mirror_details", slices.Sorted(maps.Keys(mirrors))) {
		e.String("node", node)
		put(mirrors[node])
	}
}
