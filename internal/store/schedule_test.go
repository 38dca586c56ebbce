package store

import (
	"testing"
	"time"
)

func TestSchedule(t *testing.T) {
	now := time.Unix(1000, 0)
	before, soon, later := now.Add(-time.Second), now.Add(time.Second), now.Add(time.Minute)
	for _, tt := range []struct {
		name  string
		s     schedule
		what  task
		until time.Time
	}{
		{"nothing to do", schedule{}, taskWait, now.Add(time.Hour)},
		{"urgent", schedule{work: true, urgent: true, settleAt: later}, taskWrite, now},
		{"settlements wait", schedule{work: true, settleAt: soon}, taskWait, soon},
		{"settlements have waited", schedule{work: true, settleAt: now}, taskWrite, now},
		{"messages are left alone", schedule{work: true, settleAt: later, pollAt: soon, syncAt: later}, taskWait, soon},
		{"messages were left alone", schedule{work: true, settleAt: later, pollAt: before}, taskWrite, now},
		{"late sync", schedule{syncAt: before, releaseAt: later}, taskSync, now},
		{"writing goes before syncing", schedule{work: true, settleAt: before, syncAt: before}, taskWrite, now},
		{"memory goes back", schedule{releaseAt: before, work: true, urgent: true}, taskReleaseIdle, now},
		{"closing", schedule{work: true, closing: true, settleAt: later}, taskWrite, now},
		{"closed", schedule{closing: true, syncAt: later}, taskFinish, now},
		{"a broken disk waits", schedule{work: true, settleAt: before, probeAt: later}, taskWait, later},
		{"a broken disk and urgent work", schedule{work: true, urgent: true, probeAt: later}, taskWrite, now},
		{"a broken disk is tried by writing", schedule{work: true, settleAt: before, probeAt: now}, taskWrite, now},
		{"a broken disk is tried without work", schedule{probeAt: now}, taskProbe, now},
		{"a broken disk keeps nobody from closing",
			schedule{work: true, closing: true, settleAt: before, probeAt: later}, taskFinish, now},
	} {
		if what, until := tt.s.next(now); what != tt.what || !until.Equal(tt.until) {
			t.Errorf("%s: task %d at %v, want %d at %v", tt.name, what, until, tt.what, tt.until)
		}
	}
}
