package mgmt

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/view"
)

const (
	previewTime = 3 * time.Second // time limit for slow patterns
	previewMax  = 100             // maximum number of objects to list; all are counted
)

// previewPolicy returns the objects that a policy would match.
func previewPolicy(operator bool) func(*request) error {
	return func(r *request) error {
		p, err := r.readPolicy()
		if err != nil {
			return err
		}
		ctx, stop := context.WithTimeout(r.Context(), previewTime)
		defer stop()
		all, err := r.vhost.Preview(ctx, p, operator)
		if ctx.Err() != nil {
			return badRequest("the pattern takes too long to match")
		}
		if err != nil {
			return badRequest("%v", err)
		}
		return r.object(func(e *view.Encoder) {
			holds := 0
			for _, x := range all {
				if x.Applies {
					holds++
				}
			}
			e.Int("matches", int64(len(all)))
			e.Int("holds", int64(holds))
			if !e.Array("items") {
				return
			}
			for _, x := range all[:min(len(all), previewMax)] {
				e.Object("")
				e.String("name", x.Name)
				e.String("kind", kindOf(x.Exchange))
				e.Bool("holds", x.Applies)
				putText(e, "now", x.Current)
				e.End()
			}
			e.End()
		})
	}
}
