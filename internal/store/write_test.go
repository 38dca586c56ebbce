package store

import (
	"testing"
	"time"
)

// An alarm that fires late, during the next sync, ends with that sync.
func TestLateAlarm(t *testing.T) {
	slow := false
	w := watchdog{limit: time.Hour, alarm: func(on bool) { slow = on }}
	w.begin()
	w.end()
	w.begin()
	w.fire() // of the first
	w.end()
	if slow {
		t.Error("the disk is said to be slow for ever")
	}
}
