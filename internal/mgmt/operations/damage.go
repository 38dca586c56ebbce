package operations

import (
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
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
			e.Int("diverged", it.Diverged)
			e.Int("in_doubt", it.InDoubt)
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
