package operations

import "github.com/warrenmq/warren/internal/mgmt/rest"

func forgetNode(r *rest.Request) error {
	c, err := r.RequireCluster()
	if err == nil {
		err = c.Forget(r.Context(), r.Param("node"), r.QueryBool("force"))
	}
	return r.NoContentUnless(rest.Conflict(err))
}

func moveLeader(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("node")
	node := b.String("node", "")
	if b.Err != nil {
		return b.Err
	}
	q, err := r.QueuePart()
	if err != nil {
		return err
	}
	c, err := r.RequireCluster()
	if err == nil {
		err = c.MoveLeader(r.Context(), q.Number(), node)
	}
	return r.NoContentUnless(rest.Conflict(err))
}

// rebalance has nothing to do on a single node.
func rebalance(r *rest.Request) error {
	if c := r.Cluster(); c != nil {
		c.Rebalance(r.Context())
	}
	return r.NoContent()
}
