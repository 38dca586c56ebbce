package mgmt

import (
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// concerns reports whether the request is about a subject, and the user may know of it. The queue in the path need not
// exist any more. The name of an exchange that holds messages can take its place.
func (r *request) concerns(s integrity.Subject) bool {
	if r.vhost != nil {
		return s.VHost == r.vhost.Name && (s.Queue == r.arg("queue") || s.Exchange == r.arg("queue"))
	}
	return r.monitors() || s.VHost != "" && r.sees(s.VHost)
}

// damage lists the damage and the losses that the nodes have recorded.
func (r *request) damage() error {
	all := r.srv.opt.Broker.Incidents().Entries()
	all = slices.DeleteFunc(all, func(e integrity.Entry) bool { return !r.concerns(e.Subject) })
	return merged(r, view.Source[integrity.Entry]{Items: all, Put: func(e *view.Encoder, it integrity.Entry) {
		text := func(name, value string) {
			if value != "" {
				e.String(name, value)
			}
		}
		e.String("node", r.srv.opt.Node)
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
	}})
}

// dismissDamage deletes the entries that damage lists, on all running nodes.
func (r *request) dismissDamage() error {
	peers := r.peers()
	answers := r.ask(peers, r.same())
	r.srv.opt.Broker.Incidents().Dismiss(r.concerns)
	if len(answers) < len(peers) || slices.ContainsFunc(answers, func(a reply) bool {
		return a.status != http.StatusNoContent
	}) {
		return errSilent
	}
	return r.done()
}
