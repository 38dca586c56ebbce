package pulse

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // its clock begins at midnight
		if got := Until(time.Second); got != time.Second {
			t.Errorf("at a pulse the next is in %v", got)
		}
		time.Sleep(2900 * time.Millisecond)
		if a, b := Until(time.Second), Until(time.Second/4); a != 100*time.Millisecond || b != a {
			t.Errorf("the pulses are in %v and %v, want both in 100ms", a, b)
		}
	})
}
