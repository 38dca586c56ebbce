package operations

import (
	"cmp"
	"context"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func (api *API) getUpgrade(r *rest.Request) error {
	s := r.Broker().Gate().State()
	unreachable := map[string]bool{} // without a majority the log records no failure
	for _, n := range r.OtherNodes() {
		unreachable[n.Name] = !n.Running
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("cluster_version", int64(s.Finalized))
		e.Int("target_version", int64(s.Target()))
		e.Bool("can_roll_back", s.Target() > s.Finalized)
		e.Bool("held", s.Held)
		if at, ok := s.FinalizeAt(api.Host.Settings().FinalizeAfter); ok {
			e.String("finalize_at", at.UTC().Format(time.RFC3339))
		} else {
			e.Null("finalize_at")
		}
		var waiting []string
		for _, f := range s.Waiting() {
			waiting = append(waiting, f.Name)
		}
		e.Strings("waiting_features", waiting)
		for _, n := range view.Objects(e, "nodes", s.Nodes) {
			e.String("name", cmp.Or(n.Name, r.Node()))
			e.StringOrNull("version", n.Release)
			e.Int("min_cluster_version", int64(n.Oldest))
			e.Int("max_cluster_version", int64(n.Newest))
			e.Bool("running", n.Running && !unreachable[n.Name])
		}
	})
}

func (api *API) finalizeUpgrade(r *rest.Request) error {
	return changeUpgrade(r, api.Host.FinalizeUpgrade)
}

func (api *API) holdUpgrade(r *rest.Request) error {
	return changeUpgrade(r, func(ctx context.Context) error { return api.Host.HoldUpgrade(ctx, true) })
}

func (api *API) resumeUpgrade(r *rest.Request) error {
	return changeUpgrade(r, func(ctx context.Context) error { return api.Host.HoldUpgrade(ctx, false) })
}

func changeUpgrade(r *rest.Request, change func(context.Context) error) error {
	ctx, stop := r.UntilStopped()
	defer stop()
	return r.NoContentUnless(rest.Conflict(change(ctx)))
}
