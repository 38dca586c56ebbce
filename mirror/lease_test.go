package mirror

import "testing"

func TestLeaseAwaitsAdmission(t *testing.T) {
	var l Lease
	l.Applied(4)
	l.Renewed(0, 5)
	if l.Valid(0) {
		t.Error("the lease counts before the admission is applied")
	}
	l.Applied(5)
	if l.Until() != LeaseHeld {
		t.Errorf("after the admission the lease lasts until %v", l.Until())
	}
	l.Renewed(LeaseGiven, 9) // the node was down meanwhile
	l.Applied(8)
	if l.Until() != LeaseHeld {
		t.Errorf("before the readmission the lease lasts until %v", l.Until())
	}
}
