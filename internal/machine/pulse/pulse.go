// Package pulse puts background tasks to sleep, and wakes them.
//
// The periodic tasks of a process run at the same moments. Waking an idle Go process costs far more than a heartbeat or
// a check does, and timers that are due together share one wake-up.
//
// The moments are multiples of the interval by the wall clock, so the heartbeats of other nodes tend to arrive at them
// too. Nothing but CPU depends on that clock: when it is set, one wait is shorter.
//
// Heartbeats between nodes, leases, sweeps and alarms run at multiples of a quarter of a second. A failover waits for
// none of them if it learns of the failure sooner.
package pulse

import "time"

// Until returns the time until the next multiple of every: more than 0, and at most every. Intervals should divide each
// other.
func Until(every time.Duration) time.Duration {
	return every - time.Duration(uint64(time.Now().UnixNano())%uint64(every))
}

// Sleep waits for d. It returns false if stop is closed before.
func Sleep(stop <-chan struct{}, d time.Duration) bool {
	select {
	case <-stop:
		return false
	case <-time.After(d):
		return true
	}
}

// Signal wakes the task that receives from c, which has the capacity 1. It does not block: a pending signal suffices.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
