package fair

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// In a bubble a sleep stands for work.
func TestOnlyBusyVHostsOnASharedNodePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		pauses, idleAfter, shared := 0, time.Duration(0), false
		s.Start(func() {
			pauses++
			time.Sleep(idleAfter)
		})
		busy, other := Pacer{Share: s.NewShare("busy")}, Pacer{Share: s.NewShare("other")}
		// work makes 1,000 steps of a tenth of a slice, and rests for so many slices after each.
		work := func(what string, p *Pacer, rest int64, least, most int) {
			t.Helper()
			pauses = 0
			for range 1000 {
				if shared {
					other.Share.Contended()
				}
				p.Step()
				time.Sleep(time.Duration(slice / 10))
				p.Rest()
				time.Sleep(time.Duration(rest * slice))
			}
			if pauses < least || pauses > most {
				t.Errorf("%s: %d pauses, want %d to %d", what, pauses, least, most)
			}
		}
		work("alone", &busy, 0, 0, 0)
		work("light work", &other, 1, 0, 0)
		shared = true
		work("beside another vhost", &busy, 0, 80, 100)
		idleAfter = 8 * time.Duration(slice)
		if idleAfter <= 2*sliceMax {
			work("behind work that never pauses", &busy, 0, 20, 25)
		}
		shared, idleAfter = false, 0
		time.Sleep(quietAfter)
		long := int(100 * slice / max(slice, int64(sliceMax)))
		work("beside a quiet vhost", &busy, 0, long*8/10, long+1)
		time.Sleep(sharedFor)
		work("alone again", &busy, 0, 0, 0)
		work("in the background", new(s.Background("ann")), 0, 80, 100)
		work("beside work in the background", &busy, 0, 0, 0)
	})
}

// Otherwise each of thousands of connections would wait for a slice of its own, while others use that slice.
func TestShortWorkSharesASlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		pauses, idle := 0, make(chan struct{})
		s.Start(func() {
			pauses++
			<-idle
		})
		s.NewShare("other").Contended()
		busy := Pacer{Share: s.NewShare("busy")}
		busy.Step()
		time.Sleep(time.Duration(2 * slice))
		busy.Rest()
		var connections sync.WaitGroup
		for range 100 {
			connections.Go((&Pacer{Share: busy.Share}).Step) // ends with idle
		}
		synctest.Wait()
		close(idle)
		connections.Wait()
		if pauses != 1 {
			t.Errorf("%d waits for an idle processor, want 1", pauses)
		}
	})
}
