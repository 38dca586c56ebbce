package rocketmq

import (
	"context"
	"runtime"

	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A request of a few bytes can bring a message of megabytes into memory: a pull, a message that is sent back, and a
// compressed body. The size is known only afterwards, and a user may have thousands of connections. So such work takes
// one of the user's few turns, begins only while the user's buffers have room, and is charged before the turn ends.

var turnLimits = fair.Limits{User: max(4, runtime.GOMAXPROCS(0)), Node: 16 * max(4, runtime.GOMAXPROCS(0))}

var errNoRoom = refusef(notAvailable, "the user's clients have not read their earlier messages")

// withRoom calls load in a turn, unless ctx ends first. load returns the bytes that it keeps, which stay charged until
// the caller releases them with withhold. Any goroutine may call withRoom.
func (c *conn) withRoom(ctx context.Context, load func() (kept int)) error {
	for {
		turn := c.srv.turns.Join(c.Access().Tenant(), turnLimits)
		kept, err := 0, turn.Wait(ctx)
		c.Out.Lock()
		full := c.Out.Overdrawn() || c.Out.Size() > c.Out.Limit()
		c.Out.Unlock()
		if err == nil && !full {
			kept = load()
			c.withhold(kept)
		}
		turn.Done(kept)
		switch {
		case err == nil && !full:
			return nil
		case err != nil || !pulse.Sleep(ctx.Done(), paceEvery):
			return errNoRoom
		}
	}
}

// withhold charges the user's buffers. A negative number releases a charge.
func (c *conn) withhold(bytes int) {
	if bytes != 0 {
		c.Out.Lock()
		defer c.Out.Unlock()
		c.Out.Withhold(int64(bytes))
	}
}
