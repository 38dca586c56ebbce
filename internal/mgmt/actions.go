package mgmt

import (
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// queueAction handles RabbitMQ 3.x's actions on mirrored queues. On a single node each queue counts as synchronised.
func (r *request) queueAction() error {
	q, err := r.queue()
	if err != nil {
		return errNoQueue
	}
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("action")
	action := b.string("action", "")
	if b.err != nil {
		return b.err
	}
	if action != "sync" && action != "cancel_sync" {
		return badRequest("the action '%s' is neither sync nor cancel_sync", action)
	}
	if c := r.srv.opt.Host.Cluster(); c != nil {
		if err := c.Synchronise(r.Context(), q.Number(), action == "sync"); err != nil {
			return refusedByCluster(err)
		}
	}
	return r.done()
}

// forgetPast deletes the history of all statistics.
func (r *request) forgetPast() error {
	r.srv.opt.Broker.ResetHistory()
	return r.done()
}

// rebalance has nothing to do on a single node.
func (r *request) rebalance() error {
	if c := r.srv.opt.Host.Cluster(); c != nil {
		c.Rebalance(r.Context())
	}
	return r.done()
}

// quorumStatus lists the members of a quorum queue, in the format of RabbitMQ 4.
func (r *request) quorumStatus() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	switch t := q.Config().Type; {
	case t == queue.Stream:
		return r.unhealthy("not_quorum_queue", nil)
	case t != queue.Quorum:
		return r.unhealthy("classic_queue_not_supported", nil)
	}
	at := r.copies(q)
	return list(r, view.Source[string]{Items: at.members(), Put: func(e *view.Encoder, node string) {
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

// placeByHand returns the error that RabbitMQ returns if its settings forbid placing queues by hand.
func (r *request) placeByHand() error {
	return &fault{http.StatusMethodNotAllowed, "method_not_allowed",
		"The cluster places the replicas of queues automatically: " +
			"x-quorum-initial-group-size or the policy's ha-mode and ha-params define them."}
}
