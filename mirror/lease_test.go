package mirror

import (
	"testing"
	"time"
)

func TestLeaseOfNodeThatIsBehind(t *testing.T) {
	var l Lease
	for i := range uint64(100) {
		now := time.Duration(i) * LeaseRenew
		l.Renewed(now, i+2)
		l.Applied(i)
		if l.Valid(now) != (i >= 2) || l.Valid(now+LeaseHeld-2*LeaseRenew) {
			t.Fatalf("at %v the lease lasts until %v", now, l.Until())
		}
	}
	for i := range time.Duration(100) {
		l.Renewed((100+i)*LeaseRenew, 1000)
	}
	if n := len(l.grants); n > int(LeaseHeld/LeaseRenew) {
		t.Errorf("a node that applies nothing keeps %d grants", n)
	}
}
