package link

import (
	"context"
	"fmt"
)

// A Step is the result of one step in checking the definition of a link.
type Step struct {
	What string
	Err  error // nil: success
}

// A DryRun checks whether a link would work.
type DryRun struct{ Steps []Step }

// Try records the result of a step, and reports whether it succeeded.
func (r *DryRun) Try(what string, err error) bool {
	r.Steps = append(r.Steps, Step{what, err})
	return err == nil
}

// Open connects to each of uris, and records the results. It returns the first successful connection, nil if there is
// none.
func (r *DryRun) Open(ctx context.Context, d *Dialer, end string, uris []string, vhost string) *Conn {
	return tryAll(ctx, r, end, uris, vhost, d.connect, (*Conn).Close)
}

// Open10 is Open for AMQP 1.0.
func (r *DryRun) Open10(ctx context.Context, d *Dialer, end string, uris []string, vhost string) *Conn10 {
	return tryAll(ctx, r, end, uris, vhost, d.connect10, (*Conn10).Close)
}

// tryAll implements Open for either protocol.
func tryAll[C any](
	ctx context.Context, r *DryRun, end string, uris []string, vhost string, connect connector[C], discard func(*C),
) (first *C) {
	for _, s := range uris {
		u, err := ParseURI(s, vhost)
		if err != nil {
			r.Try(end+": read the URI", err)
			continue
		}
		c, err := open(ctx, u, "check", connect)
		what := fmt.Sprintf("%s: log in to %s", end, u.Safe)
		if !r.Try(what, err) {
			continue
		}
		if first == nil {
			first = c
		} else {
			discard(c)
		}
	}
	return first
}
