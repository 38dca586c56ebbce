package store_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// FuzzRecovery flips bits in the files of a stopped store. The store must open and return only data that was stored.
// Any loss must be reported, unless it is in a footer or a manifest, which the records or an older manifest replace.
func FuzzRecovery(f *testing.F) {
	disks := []*storetest.Disk{stoppedDisk(f, true), stoppedDisk(f, false)}
	f.Add(false, uint32(8192*8), uint32(0), uint32(0))
	f.Add(true, uint32(1), uint32(4096*8+5), uint32(70000*8))
	f.Add(true, uint32(9000*8), uint32(40), uint32(524288))
	f.Fuzz(func(t *testing.T, clean bool, a, b, c uint32) {
		d := disks[0]
		if !clean {
			d = disks[1]
		}
		d = d.Crash(1) // a copy: nothing is unsynced
		for i, name := range d.Names() {
			d.Flip(name, int64([...]uint32{a, b, c}[i%3])%(80<<10*8))
		}
		opt := small()
		st, report, err := store.Open(d, "data", opt)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for id := range st.Queues() {
			q := st.Queue(id)
			found, read := q.Recovered(), 0
			for from := uint64(0); ; {
				got := make(chan []store.Message, 1)
				q.Read(from, 1<<62, 16<<10, func(ms []store.Message, err error) { got <- ms })
				ms := <-got
				if len(ms) == 0 {
					break
				}
				for i := range ms {
					if ms[i].Seq < from {
						t.Errorf("queue %d: message %d comes back behind %d", id, ms[i].Seq, from)
					}
					from = ms[i].Seq + 1
					read++
					if ms[i].Kind == store.KindLoss {
						continue
					}
					n++
					if err := checkMessage(id, &ms[i]); err != nil {
						t.Errorf("queue %d: message %d: %v", id, ms[i].Seq, err)
					}
				}
			}
			if read != found.Messages {
				t.Errorf("queue %d: %d messages are found, and %d are there", id, found.Messages, read)
			}
		}
		if n < stoppedLive/2 && len(report.Damaged) == 0 {
			t.Errorf("%d of %d messages are left, and the report says %+v", n, stoppedLive, report)
		}
		if err := st.Close(); err != nil {
			t.Error(err)
		}
	})
}

const stoppedLive = 2 * 100

// stoppedDisk returns the disk of a store with a log and extents, after a clean close or a power cut.
func stoppedDisk(tb testing.TB, clean bool) *storetest.Disk {
	d := storetest.New(1)
	opt := small()
	opt.LogMax = 128 << 10
	st, _, err := store.Open(d, "data", opt)
	if err != nil {
		tb.Fatal(err)
	}
	for id := uint64(1); id <= 2; id++ {
		h := newRecorder()
		q := st.Queue(id)
		q.Handle(h, store.FlushSync)
		for seq := uint64(1); seq <= 300; seq++ {
			m := message(id, seq)
			q.Message(&m)
			if seq > 50 && seq <= 250 {
				q.Settle(seq-50, seq-50)
			}
			if seq%16 == 0 || seq == 300 {
				q.Submit()
				h.durable(seq)
			}
		}
	}
	if clean {
		if err := st.Close(); err != nil {
			tb.Fatal(err)
		}
		return d.Crash(1)
	}
	c := d.Crash(1)
	if err := st.Close(); err != nil {
		tb.Fatal(err)
	}
	return c
}

// A directory may hold files that are not a store's.
func TestStrangeFiles(t *testing.T) {
	d := storetest.New(1)
	for _, name := range []string{"data/00000007.log", "data/readme.log", "data/manifest-a"} {
		f, err := d.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte(strings.Repeat("what is this? ", 3000)), 0); err != nil {
			t.Fatal(err)
		}
	}
	st, report, err := store.Open(d, "data", small())
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Damaged) != 1 || !report.ManifestLost {
		t.Errorf("report: %+v", report)
	}
	if err := st.Close(); err != nil {
		t.Fatal(err)
	}
}
