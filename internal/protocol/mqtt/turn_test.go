package mqtt

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/broker"
)

// A turn passes on when its connection is done, and also when that connection is stuck.
func TestSessionTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, begin := new(broker.VHost), time.Now()
		for range 10 * sessionTurns {
			awaitTurn(v)()
		}
		var stuck []func()
		for range sessionTurns {
			stuck = append(stuck, awaitTurn(v))
		}
		done := awaitTurn(v)
		if waited := time.Since(begin); waited != sessionTurnMax {
			t.Errorf("the connection behind the stuck ones has waited for %v", waited)
		}
		synctest.Wait()
		for _, late := range stuck {
			late()
		}
		if n := len(broker.Attached[turns](v).taken); n != 1 {
			t.Errorf("%d turns are taken, want 1", n)
		}
		done()
	})
}
