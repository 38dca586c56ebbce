package mgmt

import (
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g guard
		who := newSuspect(netip.MustParseAddr("192.0.2.1"), "guest")
		fail := func(n int) {
			for range n {
				g.failed(who, "guest")
			}
		}
		check := func(when string, want time.Duration) {
			t.Helper()
			if got := g.wait(who); max(got, 0) != want {
				t.Errorf("%s: wait %v, want %v", when, got, want)
			}
		}
		fail(freeFailures - 1)
		check("after the free ones", 0)
		fail(1)
		check("after one more", time.Second)
		if w := g.wait(newSuspect(who.addr, "other")); w > 0 {
			t.Errorf("another user has to wait %v", w)
		}
		time.Sleep(time.Second)
		check("a second later", 0)
		fail(2)
		check("after two more", 4*time.Second)
		fail(100)
		check("after a hundred", longestWait)
		time.Sleep(longestWait)
		g.acquit(who, "guest")
		fail(1)
		check("after the right password and a wrong one", 0)
		fail(freeFailures)
		time.Sleep(forgiveAfter + time.Second)
		fail(1)
		check("when all is forgiven", 0)
	})
}

func TestGuardHasLimits(t *testing.T) {
	var g guard
	for i := range suspectsMax + 10 {
		g.failed(newSuspect(netip.Addr{}, strconv.Itoa(i)), "")
	}
	if len(g.wrong) > suspectsMax {
		t.Errorf("it remembers %d", len(g.wrong))
	}
}
