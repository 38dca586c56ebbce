package mqtt

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/limits/fair"
)

// A new MQTT connection asks all nodes, and the leaders of its queues. When thousands of devices reconnect at once, the
// answers would wake thousands of goroutines together, and confirms and leases would wait behind them. So the
// connections of a vhost take turns. A turn also ends by itself, so that connections that wait for a failed node or for
// a stuck client cannot lock the others out.
const (
	sessionTurns   = 32 // at a time, for each vhost of a node
	sessionTurnMax = 500 * time.Millisecond
)

// awaitTurn waits until a connection may open or resume its session. The caller must then call done, once.
func awaitTurn(turns *fair.Queue, t fair.Tenant) (done func()) {
	turn := turns.Join(t, fair.Limits{VHost: sessionTurns})
	turn.Wait(context.Background())
	overdue := time.AfterFunc(sessionTurnMax, func() { turn.Done(0) })
	return func() {
		if overdue.Stop() {
			turn.Done(0)
		}
	}
}
