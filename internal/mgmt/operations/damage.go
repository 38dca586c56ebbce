package operations

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// matchesSubject reports whether the request is about a subject, and the user may know of the subject. The queue in the
// path need not exist any more. The name of an exchange that holds messages can stand in for the queue.
func matchesSubject(r *rest.Request, s integrity.Subject) bool {
	if r.VHost != nil {
		return s.VHost == r.VHost.Name && (s.Queue == r.Param("queue") || s.Exchange == r.Param("queue"))
	}
	return r.CanMonitor() || s.VHost != "" && r.CanRead(s.VHost)
}

// listDamage lists the damage and the losses that the nodes have recorded.
func listDamage(r *rest.Request) error {
	all := r.Broker().Incidents().Entries()
	all = slices.DeleteFunc(all, func(e integrity.Entry) bool { return !matchesSubject(r, e.Subject) })
	return rest.WriteMergedList(r, view.Source[integrity.Entry]{
		Items: all,
		Put: func(e *view.Encoder, it integrity.Entry) {
			text := func(name, value string) {
				if value != "" {
					e.String(name, value)
				}
			}
			e.String("node", r.Node())
			text("vhost", it.VHost)
			text("queue", it.Queue)
			text("exchange", it.Exchange)
			text("file", it.File)
			e.Int("found", it.Found)
			e.Int("repaired", it.Repaired)
			e.Int("lost", it.Lost)
			e.Int("possibly_lost", it.PossiblyLost)
			e.Bool("unknown_loss", it.UnknownLoss)
			e.Int("in_doubt", it.Divergent)
			text("peer", it.Peer)
			text("cause", it.Cause)
			e.Int("first_at", it.First.UnixMilli())
			e.Int("last_at", it.Last.UnixMilli())
		},
	})
}

// dismissDamage deletes the entries that listDamage lists, on all running nodes.
func dismissDamage(r *rest.Request) error {
	peers := r.Peers()
	answers := r.Ask(peers, r.AsPeerRequest())
	r.Broker().Incidents().Dismiss(func(s integrity.Subject) bool { return matchesSubject(r, s) })
	if len(answers) < len(peers) || slices.ContainsFunc(answers, func(a rest.PeerResponse) bool {
		return a.Status != http.StatusNoContent
	}) {
		return rest.ErrPeerUnreachable
	}
	return r.NoContent()
}

// listStopped lists the queues that damage keeps from going on.
func listStopped(r *rest.Request) error {
	put := func(e *view.Encoder, s integrity.Stop) {
		e.String("node", r.Node())
		e.String("vhost", s.VHost)
		e.String("name", cmp.Or(s.Queue, s.Exchange, s.File))
		e.String("cause", string(s.Cause))
		e.String("reason", s.Reason(r.Node()))
	}
	return rest.WriteMergedList(r, view.Source[integrity.Stop]{Items: r.Stops(), Put: put})
}

// copiesOwner returns the cluster, and the number of the queue or of the exchange's queue that the path names.
func copiesOwner(r *rest.Request) (c rest.Cluster, number uint64, err error) {
	q := r.VHost.QueueOfExchange(r.Param("queue"))
	if part, err := r.QueuePart(); err == nil {
		q = part
	} else if q == nil {
		return nil, 0, err
	}
	c, err = r.RequireCluster()
	if err != nil {
		return nil, 0, rest.Conflict(err)
	}
	return c, q.Number(), nil
}

// listCopies describes the copies of a queue.
func listCopies(r *rest.Request) error {
	c, q, err := copiesOwner(r)
	if err != nil {
		return err
	}
	list, err := c.DescribeCopies(r.Context(), q)
	if err != nil {
		return rest.Conflict(err)
	}
	return rest.WriteList(r, view.Source[rest.Copy]{Items: list, Put: func(e *view.Encoder, it rest.Copy) {
		e.String("node", it.Node)
		e.String("state", it.State)
		e.Bool("leader", it.Leader)
		e.Int("records", int64(it.Records))
		e.Uint("last_epoch", it.LastEpoch)
		e.Uint("last_index", it.LastIndex)
	}})
}

// chooseCopy makes a stopped queue go on with the copy of the node that the body names.
func chooseCopy(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("node")
	node := b.String("node", "")
	if b.Err != nil {
		return b.Err
	}
	c, q, err := copiesOwner(r)
	if err != nil {
		return err
	}
	return r.NoContentUnless(rest.Conflict(c.ChooseCopy(r.Context(), q, node)))
}

// listBadBlocks lists the blocks that this node's disk fails to read, with the records that need them.
func (api *API) listBadBlocks(r *rest.Request) error {
	list, id, err := api.Scrubber.BadBlocks(r.Context())
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.String("id", id)
		for _, b := range view.Objects(e, "blocks", list) {
			e.String("file", b.File)
			e.Int("offset", b.Offset)
			e.Bool("unknown_messages", b.Hides)
			for _, log := range view.Objects(e, "messages", slices.Sorted(maps.Keys(b.Messages))) {
				e.String("owner", r.Broker().OwnerOf(log).String())
				e.Int("count", int64(len(b.Messages[log])))
			}
		}
	})
}

// discardBadBlocks gives up the blocks of listBadBlocks. The body has the id of that list.
func (api *API) discardBadBlocks(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("id")
	id := b.String("id", "")
	if b.Err != nil {
		return b.Err
	}
	return r.NoContentUnless(rest.Conflict(api.Scrubber.DiscardBadBlocks(r.Context(), id)))
}
