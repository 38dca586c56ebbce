package queue

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
)

// The disk of a queue without mirrors returns errors for a while. The messages are intact, and must not be given up.
func TestMessagesOutlastReadErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		s := onDisk(t, disk)
		sendIDs(s.q, s.stage, "a b c")
		s.stop()
		s = onDisk(t, disk)
		defer s.stop()
		disk.Hook(func(storetest.Op) error { return syscall.EIO })
		got := make(chan string, 1)
		go func() { got <- (&idStage{stage: s.stage}).get(true) }()
		time.Sleep(time.Minute)
		disk.Hook(nil)
		s.want("after the errors", <-got, "a b c")
	})
}
