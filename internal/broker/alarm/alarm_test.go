package alarm

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/limits/budget"
)

func TestPreauthMemoryRaisesNoAlarm(t *testing.T) {
	for _, tt := range []struct{ limit, preauth, want int64 }{
		{1000, 0, 1000},
		{1000, 200, 1200},
		{1000, 900, 1250}, // an estimate must not switch the alarm off
		{1, 900, 1},       // a watermark of 0 always blocks
		{0, 900, 0},       // no limit
	} {
		a := Monitor{r: Resources{MemoryLimit: tt.limit}}
		a.Options.Preauth = budget.NewPool("preauth", nil).NewAccount("node", "")
		a.Options.Preauth.Add(tt.preauth)
		if got := a.alarmLevel(); got != tt.want {
			t.Errorf("limit %d, %d bytes before logins: the alarm begins at %d, want %d",
				tt.limit, tt.preauth, got, tt.want)
		}
	}
}

func TestAlarms(t *testing.T) {
	var a Monitor
	var told []string
	a.Watch(func(reason string) { told = append(told, reason) })
	if reason := a.Reason(); reason != "" || a.Blocked() {
		t.Errorf("blocked by %q from the start", reason)
	}
	a.SetMemory(true)
	a.SetMemory(true) // no change
	a.SetDisk(true)
	if reason := a.Reason(); reason != "low on memory & disk" || !a.Blocked() {
		t.Errorf("during both alarms the reason is %q; blocked: %t", reason, a.Blocked())
	}
	a.SetMemory(false)
	a.SetDisk(false)
	want := []string{"low on memory", "low on memory & disk", "low on disk", ""}
	if !slices.Equal(told, want) || a.Blocked() {
		t.Errorf("told %q, want %q", told, want)
	}
}

// A new limit has been heeded when it is set, whoever looks at the same time.
func TestLimitChangesDuringChecks(t *testing.T) {
	var a Monitor
	a.CheckDisk(1000, "", false)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				a.CheckDisk(1000, "", false)
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	for i := range 20_000 {
		limit := int64(1 + 1000*(i%2))
		a.SetDiskLimit(Limit{Absolute: limit})
		if a.Blocked() != (limit > 1000) {
			t.Fatalf("with 1000 bytes free and a limit of %d: blocked %v", limit, a.Blocked())
		}
	}
}
