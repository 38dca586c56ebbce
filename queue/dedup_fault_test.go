package queue

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
)

// The publisher has missed the confirms, and the only copy of message 2 is damaged.
func TestRetryOfADamagedMessage(t *testing.T) {
	type variant struct {
		snapshot   bool // a snapshot has the only record of message 0
		later      int  // further messages
		startTwice bool // the first start has sealed the file, and has not led the queue
		missing    bool // the damage is in the header of the record
	}
	for _, tt := range []variant{
		{}, {snapshot: true}, {later: 2000},
		{missing: true}, {missing: true, startTwice: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := storetest.New(1)
			s := onDisk(t, disk)
			sendIDs(s.q, s.stage, "0")
			(&idStage{stage: s.stage}).get(true)
			sendIDs(s.q, s.stage, "1 2 a")
			later := "3" + strings.Repeat(" b", tt.later)
			want := "1 a " + later + " 0 2" // the loss frees all ids
			if tt.snapshot {
				s.q.state.dedup.Changelog.RequestSnapshot()
			}
			sendIDs(s.q, s.stage, later)
			time.Sleep(time.Minute)
			after := disk.Crash(1)
			s.stop()
			if tt.missing {
				after.EraseBetween(bodyOfID("1"), bodyOfID("2"))
			} else {
				after.FlipIn(bodyOfID("2"))
			}
			if tt.startTwice {
				st := openStore(t, after)
				time.Sleep(time.Minute)
				st.Close()
			}

			r := onDisk(t, after)
			sendIDs(r.q, r.stage, "0 2")
			r.want("messages", (&idStage{stage: r.stage}).get(true), want)
			if !tt.missing && r.lost != 1 {
				t.Errorf("%d messages are reported as lost", r.lost)
			}
			r.stop()

			r = onDisk(t, after) // the loss costs no further ids
			defer r.stop()
			sendIDs(r.q, r.stage, "2 4")
			r.want("messages after the next start", (&idStage{stage: r.stage}).get(true), "4")
		})
	}
}

func bodyOfID(id string) []byte { return []byte(id + strings.Repeat(".", 999)) }

// No start finds the damage, because it is in a sealed file. A consumer finds it.
func TestRetryAfterALaterLoss(t *testing.T) {
	for _, crash := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk := storetest.New(1)
			s := onDisk(t, disk)
			sendIDs(s.q, s.stage, "1"+strings.Repeat(" b", 2000))
			s.stop()
			openStore(t, disk).Close()
			disk.FlipIn(bodyOfID("1"))
			s = onDisk(t, disk)
			(&idStage{stage: s.stage}).get(true)
			if crash {
				// For the sync. Before it the ids return, but so does the damage, which is reported again.
				synctest.Wait()
				disk = disk.Crash(1)
				s.stop()
				s = onDisk(t, disk)
			}
			defer s.stop()
			sendIDs(s.q, s.stage, "1 1")
			s.want("messages", strings.Trim((&idStage{stage: s.stage}).get(true), "b "), "1")
		})
	}
}

// A snapshot has the id of message 1 when the write of that message fails. The retry is stored, with and without
// a power cut before the next snapshot.
func TestRetryOfARefusedMessageAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		s := onDisk(t, disk)
		sendIDs(s.q, s.stage, "0")
		proceed := make(chan bool)
		disk.Hook(func(storetest.Op) error {
			<-proceed
			return syscall.EIO
		})
		sendIDs(s.q, s.stage, "1")
		var after *storetest.Disk
		s.q.doAsLeader(func(now int64) { // the queue learns of the failure afterwards
			close(proceed)
			time.Sleep(time.Minute)
			disk.Hook(nil)
			time.Sleep(time.Minute)
			d := s.q.state.dedup
			d.Changelog.RequestSnapshot()
			d.Changelog.Append(now, &d.Index, dedupBackend{s: d.s})
			d.s.logState.log.Submit()
			time.Sleep(time.Minute)
			after = disk.Crash(1)
		})
		r := onDisk(t, after)
		for _, node := range []*diskStage{r, s} {
			sendIDs(node.q, node.stage, "0 1 2")
			node.want("messages", (&idStage{stage: node.stage}).get(true), "0 1 2")
			node.stop()
		}
	})
}

// The log is still sticky from a message with an id, in an earlier leadership.
func TestStickyFailureEndsWithoutIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		s := onDisk(t, disk)
		defer s.stop()
		s.store.Queue(1).SetStickyFailure()
		disk.Hook(func(storetest.Op) error { return syscall.EIO })
		sendIDs(s.q, s.stage, "a")
		time.Sleep(time.Minute)
		disk.Hook(nil)
		time.Sleep(time.Minute)
		sendIDs(s.q, s.stage, "b")
		time.Sleep(time.Minute)
		if n := s.store.Queue(1).Len(); n != 1 {
			t.Errorf("%d messages are stored", n)
		}
	})
}

// The power fails at each sync of the start that finds message 2 damaged.
func TestRetryAfterPowerCutsDuringTheStart(t *testing.T) {
	long.SkipIfShort(t)
	for i := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			disk := storetest.New(1)
			s := onDisk(t, disk)
			sendIDs(s.q, s.stage, "1 2 a")
			sendIDs(s.q, s.stage, "3"+strings.Repeat(" b", 1200))
			time.Sleep(time.Minute)
			d := disk.Crash(1)
			s.stop()
			if i%2 == 0 {
				d.EraseBetween(bodyOfID("1"), bodyOfID("2"))
			} else {
				d.FlipIn(bodyOfID("2"))
			}
			cuts := make(chan *storetest.Disk, 1000)
			d.Hook(func(op storetest.Op) error {
				if op.Kind == "sync" {
					cuts <- d.Crash(i)
				}
				return nil
			})
			s = onDisk(t, d)
			sendIDs(s.q, s.stage, "c")
			time.Sleep(time.Minute)
			s.stop()
			for k := 0; len(cuts) > 0; k++ {
				r := onDisk(t, <-cuts)
				sendIDs(r.q, r.stage, "2")
				got := (&idStage{stage: r.stage}).get(true)
				if !strings.HasSuffix(got, "2") || r.store.Queue(1).Missing() != nil {
					t.Errorf("seed %d, sync %d: no retry, or %v stays missing", i, k, r.store.Queue(1).Missing())
				}
				r.stop()
			}
		})
	}
}
