package admin

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

const (
	previewTimeout = 3 * time.Second // time limit for slow patterns
	previewMax     = 100             // maximum number of objects to list; all are counted
)

// previewPolicy returns the objects that a policy would match.
func previewPolicy(operator bool) rest.Handler {
	return func(r *rest.Request) error {
		p, err := readPolicy(r)
		if err != nil {
			return err
		}
		ctx, stop := context.WithTimeout(r.Context(), previewTimeout)
		defer stop()
		all, err := inspect.Preview(ctx, r.VHost, p, operator)
		if ctx.Err() != nil {
			return rest.BadRequest("the pattern takes too long to match")
		}
		if err != nil {
			return rest.BadRequest("%v", err)
		}
		return r.WriteObject(func(e *view.Encoder) {
			holds := 0
			for _, x := range all {
				if x.Applies {
					holds++
				}
			}
			e.Int("matches", int64(len(all)))
			e.Int("holds", int64(holds))
			for _, x := range view.Objects(e, "items", all[:min(len(all), previewMax)]) {
				e.String("name", x.Name)
				if x.Exchange {
					e.String("kind", "exchange")
				} else {
					e.String("kind", "queue")
				}
				e.Bool("holds", x.Applies)
				if x.PlacesReplicas {
					e.Bool("places_replicas", true)
				}
				e.StringOrNull("now", x.Current)
			}
		})
	}
}
