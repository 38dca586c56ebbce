package mqtt

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/fair"
)

// A turn passes on when its connection is done, and also when that connection is stuck.
func TestSessionTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, v, begin := new(fair.Queue), fair.Tenant{VHost: "/"}, time.Now()
		for range 10 * sessionTurns {
			awaitTurn(turns, v)()
		}
		var stuck []func()
		for range sessionTurns {
			stuck = append(stuck, awaitTurn(turns, v))
		}
		done := awaitTurn(turns, v)
		if waited := time.Since(begin); waited != sessionTurnMax {
			t.Errorf("the connection behind the stuck ones has waited for %v", waited)
		}
		synctest.Wait()
		for _, late := range stuck {
			late()
		}
		for range sessionTurns - 1 {
			defer awaitTurn(turns, v)()
		}
		if turns.Join(v, fair.Limits{VHost: sessionTurns}).Waits() == nil || time.Since(begin) != sessionTurnMax {
			t.Error("the late ends have changed the number of turns")
		}
		done()
	})
}
