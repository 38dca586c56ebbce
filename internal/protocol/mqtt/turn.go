package mqtt

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/broker"
)

// A new MQTT connection asks all nodes, and the leaders of its queues. When thousands of devices reconnect at once, the
// answers would wake thousands of goroutines together, and confirms and leases would wait behind them. So the
// connections of a vhost take turns. A turn also ends by itself, so that connections that wait for a failed node or for
// a stuck client cannot lock the others out.
const (
	sessionTurns   = 32 // at a time, for each vhost of a node
	sessionTurnMax = 500 * time.Millisecond
)

// turns are those of one vhost.
type turns struct {
	once  sync.Once
	taken chan struct{} // has a value for each turn
}

// awaitTurn waits until a connection may open or resume its session. The caller must then call done, once.
func awaitTurn(v *broker.VHost) (done func()) {
	t := broker.Attached[turns](v)
	t.once.Do(func() { t.taken = make(chan struct{}, sessionTurns) })
	t.taken <- struct{}{}
	overdue := time.AfterFunc(sessionTurnMax, func() { <-t.taken })
	return func() {
		if overdue.Stop() {
			<-t.taken
		}
	}
}
