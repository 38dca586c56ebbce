package clock

// The functions in this file take times in Unix milliseconds.

// Sooner returns the earlier of two deadlines or timeouts. 0 means none.
func Sooner[T ~int64](a, b T) T {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// Elapsed reports whether a wait of the given length is over: its end has come, or the clock was set back.
func Elapsed(now, end, length int64) bool { return now >= end || end-now > length }

// WakeAt returns the time for a timer that waits until at. A timer does not notice corrections of the steady time, so
// the result is at most two minutes after now.
func WakeAt(now, at int64) int64 {
	const minute = 60_000
	return min(at, (now/minute+2)*minute)
}
