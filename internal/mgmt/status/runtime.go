package status

import (
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats/process"
)

// listStuckGoroutines lists goroutines that have waited for a lock for a minute. Locks are held only for moments, so
// there should be none.
func listStuckGoroutines(r *rest.Request) error {
	all, stuck := process.Stuck(time.Minute)
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("goroutines", int64(all))
		e.Strings("stuck", stuck)
	})
}

// measureThreads returns the activity of the process's threads over some seconds.
func measureThreads(r *rest.Request) error {
	seconds, err := strconv.ParseFloat(r.URL.Query().Get("seconds"), 64)
	if err != nil || !(seconds > 0 && seconds <= 60) {
		return rest.BadRequest("seconds is a number up to 60")
	}
	began, before := time.Now(), map[int]process.Thread{}
	for _, t := range process.Threads() {
		before[t.ID] = t
	}
	select {
	case <-time.After(time.Duration(seconds * float64(time.Second))):
	case <-r.Context().Done():
		return nil
	case <-r.Stopping():
		return nil
	}
	now, took := process.Threads(), time.Since(began)
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("microseconds", took.Microseconds())
		for _, t := range view.Objects(e, "threads", now) {
			was := before[t.ID] // zero for a new thread
			e.Int("id", int64(t.ID))
			e.Int("running", (t.Running - was.Running).Microseconds())
			e.Int("waiting", (t.Waiting - was.Waiting).Microseconds())
		}
	})
}
