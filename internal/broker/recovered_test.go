package broker

import "testing"

// TestNumbersAfterRecovery checks that a recovered cluster does not reuse numbers of queues that its last node did not
// know: there may still be messages with these numbers.
func TestNumbersAfterRecovery(t *testing.T) {
	m := new(world).member(1)
	heard := m.b.logState.next.Load()
	m.b.StateMachine().Recovered()
	if n := m.b.nextNumber(); n < heard+1000 {
		t.Errorf("the next queue gets number %d; the last that is known had %d", n, heard-1)
	}
}
