package mgmt

import (
	"fmt"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// checkCritical fails if queues would become unavailable or lose messages without this node. For quorum queues and
// streams that is the case if too few other replicas are in sync, for others if none is. The check for quorum queues
// includes streams, and the majority of the cluster itself.
func checkCritical(t queue.Type) func(*request) error {
	return func(r *request) error {
		if len(r.otherNodes()) == 0 {
			return r.healthy(func(e *view.Encoder) { e.String("reason", "single node cluster") })
		}
		reason := "There are classic mirrored queues without online synchronised mirrors"
		if t == queue.Quorum {
			reason = "There are quorum queues that would lose their quorum if the target node is shut down"
		}
		if t == queue.Quorum && r.needsMajority() {
			return r.unhealthy("The cluster would lose its majority if the target node is shut down",
				func(e *view.Encoder) { putNone(e, "queues") })
		}
		critical := func(c *Copies) bool { return c.needs(r.srv.opt.Node, t) }
		return r.without(reason, r.srv.opt.Broker.VHosts(), t, nil, critical)
	}
}

// without fails if there are queues in vhosts for which bad returns true. It looks at those that get their mirrors as
// type t does, by type or by policy, so that the two checks of RabbitMQ leave no type out. names selects queues by
// name; nil selects all. The unlisted queues of exchanges count too.
func (r *request) without(
	reason string, vhosts []*broker.VHost, t queue.Type, names *pattern.Pattern, bad func(*Copies) bool,
) error {
	var found []*broker.Queue
	for _, v := range vhosts {
		all := v.SystemQueues()
		for x := range v.Table().Queues() {
			all = append(all, broker.QueueOf(x))
		}
		for _, q := range all {
			if q.MirroredAs().Replicated() != t.Replicated() || names != nil && !names.Match(q.Config().Name) {
				continue
			}
			if at := r.copies(q); bad(&at) {
				found = append(found, q)
			}
		}
	}
	if found == nil {
		return r.healthy(nil)
	}
	return r.unhealthy(reason, func(e *view.Encoder) {
		if !e.Array("queues") {
			return
		}
		for _, q := range found {
			cfg := q.Config()
			e.Object("")
			e.String("name", cfg.Name)
			e.String("readable_name", q.ReadableName())
			e.String("type", q.MirroredAs().String())
			e.String("virtual_host", cfg.VHost)
			e.End()
		}
		e.End()
	})
}

// running returns the number of running nodes, and of all nodes in the cluster.
func (r *request) running() (running, all int) {
	running, all = 1, 1
	for _, n := range r.otherNodes() {
		all++
		if n.Running {
			running++
		}
	}
	return running, all
}

// needsMajority reports whether the cluster would lose its majority without this node. It returns false for clusters
// that cannot survive the loss of any node.
func (r *request) needsMajority() bool {
	running, all := r.running()
	majority := all/2 + 1
	return all <= 5 && all > majority && running <= majority // larger clusters have five voters
}

// checkLeaders fails if a quorum queue or a stream has no leader. The pattern in the path, if any, selects by name.
func (r *request) checkLeaders() error {
	var names *pattern.Pattern
	if at := r.path.arg("pattern"); at >= 0 {
		var err error
		names, err = pattern.Compile(r.args[at])
		if err != nil {
			return badRequest("%v", err)
		}
	}
	return r.without("Detected quorum queues without an elected leader", r.vhostsVisible(), queue.Quorum, names,
		func(c *Copies) bool { return c.state() == "down" })
}

// checkSize fails while fewer nodes are running than configured.
func (r *request) checkSize() error {
	running, _ := r.running()
	target := r.srv.opt.Host.Settings().Cluster.Size
	if running >= target || r.srv.opt.Host.Cluster() == nil {
		return r.healthy(nil)
	}
	reason := fmt.Sprintf("target cluster size not reached: %d of %d nodes are online", running, target)
	return r.unhealthy(reason, func(e *view.Encoder) {
		e.Int("online", int64(running))
		e.Int("target", int64(target))
	})
}
