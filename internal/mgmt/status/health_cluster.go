package status

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// checkCritical fails if queues would become unavailable or lose messages without this node. A quorum queue or a stream
// is critical if too few other replicas are in sync. Any other queue is critical if no other replica is in sync. The
// check for quorum queues includes streams, and the majority of the cluster itself.
func checkCritical(t queue.Type) rest.Handler {
	return func(r *rest.Request) error {
		if len(r.OtherNodes()) == 0 {
			return healthy(r, func(e *view.Encoder) { e.String("reason", "single node cluster") })
		}
		reason := "There are classic mirrored queues without online synchronised mirrors"
		if t == queue.Quorum {
			reason = "There are quorum queues that would lose their quorum if the target node is shut down"
		}
		if t == queue.Quorum && needsMajority(r) {
			return unhealthy(r, "The cluster would lose its majority if the target node is shut down",
				func(e *view.Encoder) { e.EmptyArrays("queues") })
		}
		critical := func(c *rest.Copies) bool { return dependsOn(c, r.Node(), t) }
		return checkQueues(r, reason, r.Broker().VHosts(), t, nil, critical)
	}
}

// checkQueues fails if there are queues in vhosts for which bad returns true. The check covers the queues that get
// their mirrors as type t does, by type or by policy, so that the two checks of RabbitMQ leave no type out. names
// selects queues by name; nil selects all. The system queues of exchanges count too.
func checkQueues(
	r *rest.Request, reason string, vhosts []*broker.VHost, t queue.Type, names *pattern.Pattern,
	bad func(*rest.Copies) bool,
) error {
	var found []*broker.Queue
	for _, v := range vhosts {
		all := slices.AppendSeq(v.SystemQueues(), v.QueueParts())
		for _, q := range all {
			if q.MirroredAs().Replicated() != t.Replicated() || names != nil && !names.Match(q.Config().Name) {
				continue
			}
			if at := r.Copies(q); bad(&at) {
				found = append(found, q)
			}
		}
	}
	if found == nil {
		return healthy(r, nil)
	}
	return unhealthy(r, reason, func(e *view.Encoder) {
		for _, q := range view.Objects(e, "queues", found) {
			cfg := q.Config()
			e.String("name", cfg.Name)
			e.String("readable_name", q.ReadableName())
			e.String("type", q.MirroredAs().String())
			e.String("virtual_host", cfg.VHost)
		}
	})
}

// previewDrain reports what would become unavailable if this node stopped now. Queues that end with their clients do
// not count. Neither does anything on a single node, whose operator needs no warning.
func previewDrain(r *rest.Request) error {
	var critical []string
	others := r.OtherNodes()
	var drained []string // about to stop, and barred from leading
	for _, n := range others {
		if n.Draining {
			drained = append(drained, n.Name)
		}
	}
	for _, v := range r.Broker().VHosts() {
		for _, q := range slices.AppendSeq(v.SystemQueues(), v.QueueParts()) {
			if cfg := q.Config(); len(others) == 0 || cfg.Exclusive || cfg.AutoDelete && !cfg.Durable {
				continue
			}
			at := r.Copies(q)
			at.Down = slices.Concat(at.Down, drained)
			if downWithout(&at, r.Node(), q.MirroredAs()) {
				critical = append(critical, q.ReadableName())
			}
		}
	}
	slices.Sort(critical)
	return r.WriteObject(func(e *view.Encoder) {
		e.Bool("loses_majority", needsMajority(r))
		e.Strings("queues", critical)
	})
}

// countNodes returns the number of running nodes, and of all nodes in the cluster.
func countNodes(r *rest.Request) (running, all int) {
	running, all = 1, 1
	for _, n := range r.OtherNodes() {
		all++
		if n.Running {
			running++
		}
	}
	return running, all
}

// needsMajority reports whether the cluster would lose its majority without this node. The result is false for clusters
// that cannot survive the loss of any node.
func needsMajority(r *rest.Request) bool {
	running, all := countNodes(r)
	majority := all/2 + 1
	return all <= 5 && all > majority && running <= majority // larger clusters have five voters
}

// checkLeaders fails if a quorum queue or a stream has no leader. The pattern in the path, if any, selects by name.
func checkLeaders(r *rest.Request) error {
	var names *pattern.Pattern
	if text, ok := r.LookupParam("pattern"); ok {
		var err error
		names, err = pattern.Compile(text)
		if err != nil {
			return rest.BadRequest("%v", err)
		}
	}
	return checkQueues(r, "Detected quorum queues without an elected leader", r.VisibleVHosts(), queue.Quorum, names,
		func(c *rest.Copies) bool { return c.State() == "down" })
}

// checkSize fails while fewer nodes are running than configured.
func (api *API) checkSize(r *rest.Request) error {
	running, _ := countNodes(r)
	target := api.Settings().Cluster.Size
	if running >= target || r.Cluster() == nil {
		return healthy(r, nil)
	}
	reason := fmt.Sprintf("target cluster size not reached: %d of %d nodes are online", running, target)
	return unhealthy(r, reason, func(e *view.Encoder) {
		e.Int("online", int64(running))
		e.Int("target", int64(target))
	})
}

// dependsOn reports whether a mirrored queue depends on node. A queue depends on node if no other replica in sync is
// running. A quorum queue or a stream also depends on node if the remaining replicas would be too few to confirm
// messages.
func dependsOn(c *rest.Copies, node string, t queue.Type) bool {
	return len(c.Mirrors) > 0 && downWithout(c, node, t)
}

// downWithout is dependsOn for any queue, with or without mirrors.
func downWithout(c *rest.Copies, node string, t queue.Type) bool {
	synced := c.Running(append(slices.Clone(c.InSync), c.Leader))
	if !slices.Contains(synced, node) {
		return false
	}
	least := 1
	if t.Replicated() {
		least = (len(c.Members()) + 1) / 2
	}
	return len(synced)-1 < least
}
