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
		{}, {snapshot: true}, {later: 2000}, {startTwice: true}, {later: 2000, startTwice: true},
		{missing: true}, {missing: true, startTwice: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := storetest.New(1)
			s := onDisk(t, disk)
			sendIDs(s.q, s.stage, "0")
			(&idStage{stage: s.stage}).get(true)
			sendIDs(s.q, s.stage, "1 2 a")
			later := "3" + strings.Repeat(" b", tt.later)
			want := "1 a " + later + " 2"
			if tt.snapshot {
				s.q.state.dedup.Changelog.RequestSnapshot()
				want = "1 a 3 0 2"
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
				st.Queue(1).AcceptLoss()
				time.Sleep(time.Minute)
				st.Close()
			}

			r := onDisk(t, after)
			r.store.Queue(1).AcceptLoss()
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

// No start finds the damage, because it is in a sealed file.
func TestRetryAfterALaterLoss(t *testing.T) {
	finders := map[string]func(*diskStage){
		"retry":    func(*diskStage) {},
		"consumer": func(s *diskStage) { (&idStage{stage: s.stage}).get(true) },
		"report":   func(s *diskStage) { s.q.ForgetAllIDs() },
		"scrubber": func(s *diskStage) { s.q.ForgetIDs([]uint64{2}) },
	}
	for name, find := range finders {
		for _, crash := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				disk := storetest.New(1)
				s := onDisk(t, disk)
				sendIDs(s.q, s.stage, "1"+strings.Repeat(" b", 2000))
				s.stop()
				openStore(t, disk).Close()
				disk.FlipIn(bodyOfID("1"))
				s = onDisk(t, disk)
				find(s)
				if crash {
					disk = disk.Crash(1)
					s.stop()
					s = onDisk(t, disk)
				}
				defer s.stop()
				sendIDs(s.q, s.stage, "1 1")
				s.want(name, strings.Trim((&idStage{stage: s.stage}).get(true), "b "), "1")
			})
		}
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
			s.store.Queue(1).AcceptLoss()
			sendIDs(s.q, s.stage, "c")
			time.Sleep(time.Minute)
			s.stop()
			for k := 0; len(cuts) > 0; k++ {
				r := onDisk(t, <-cuts)
				r.store.Queue(1).AcceptLoss()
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

// A consumer finds the loss while all writes fail. The message stays in the log until its id is gone.
func TestLostMessageOutlastsItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		s := onDisk(t, disk)
		sendIDs(s.q, s.stage, "1 a")
		s.stop()
		openStore(t, disk).Close()
		disk.FlipIn(bodyOfID("1"))
		s = onDisk(t, disk)
		disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" {
				return nil
			}
			return syscall.EIO
		})
		got := make(chan string, 1)
		go func() { got <- (&idStage{stage: s.stage}).get(true) }()
		time.Sleep(time.Minute)
		if live, _ := s.store.Queue(1).Count(2, 2); live == 0 {
			t.Error("the message is settled")
		}
		r := onDisk(t, disk.Crash(1))
		disk.Hook(nil)
		s.want("after the failures", <-got, "a")
		s.stop()
		defer r.stop()
		sendIDs(r.q, r.stage, "1 1")
		r.want("after the crash", (&idStage{stage: r.stage}).get(true), "a 1")
	})
}

// A duplicate reads only the neighbourhood of its first copy. So damage elsewhere lets no duplicate pass.
func TestDuplicateReadsItsFirstCopy(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk := storetest.New(1)
			s := onDisk(t, disk)
			for _, id := range []string{"1", "2", "3"} {
				sendIDs(s.q, s.stage, id+strings.Repeat(" b", 200))
			}
			if restart {
				s.stop()
				s = onDisk(t, disk)
			}
			defer s.stop()
			disk.FlipIn(bodyOfID("2"))
			for i, id := range []string{"1", "3", "2", "2"} {
				sendIDs(s.q, s.stage, id)
				if st, _ := s.q.Stats(); st.Ready != 603+i/2 {
					t.Errorf("restart %v: %d messages after retry %d", restart, st.Ready, i)
				}
			}
		})
	}
}

func TestAnotherNodeMakesTheLeaderForgetAllIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := onDisk(t, storetest.New(1))
		defer s.stop()
		other := NewProxy(*s.q.Config(), NoSettings(), nobody{}, DefaultInboxMax)
		defer other.Remove()
		other.Follow(connect(t, other, s.q).Ends[0])
		sendIDs(s.q, s.stage, "1 1")
		if err := other.ForgetAllIDs(); err != nil {
			t.Fatal(err)
		}
		sendIDs(s.q, s.stage, "1 1")
		s.want("messages", (&idStage{stage: s.stage}).get(true), "1 1")
	})
}
