package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSyncRates(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		name    string
		rates   SyncRates
		clients int64 // bytes per second
		want    int   // MiB per second
	}{
		{"no clients", SyncRates{Busy: 32 * mib}, 0, 1000},
		{"a few messages", SyncRates{Busy: 32 * mib}, 50 * writeCost, 1000},
		{"busy", SyncRates{Busy: 32 * mib}, 2 * busyRate, 32},
		{"busy without a limit", SyncRates{}, 2 * busyRate, 1000},
		{"maximum", SyncRates{Max: 64 * mib, Busy: 32 * mib}, 0, 64},
		{"busy below the maximum", SyncRates{Max: 64 * mib, Busy: 32 * mib}, 2 * busyRate, 32},
		{"maximum below busy", SyncRates{Max: 16 * mib, Busy: 32 * mib}, 2 * busyRate, 16},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &New(Options{Net: rooms{2: closed}, SyncRates: func() SyncRates { return tt.rates }}).reads
			turns := make(chan struct{}, readsMax)
			for range readsMax {
				s.ask(2, func() { turns <- struct{}{} })
			}
			copied := 0
			for ms := range 2000 { // the disk reads a MiB in a millisecond; the second half counts
				time.Sleep(time.Millisecond)
				synctest.Wait()
				s.clientBytes.Add(tt.clients / 1000)
				if len(turns) > 0 {
					<-turns
					s.done(mib)
					s.ask(2, func() { turns <- struct{}{} })
					copied += ms / 1000
				}
			}
			if copied < tt.want-2 || copied > tt.want+2 {
				t.Errorf("%s: %d MiB per second, want %d", tt.name, copied, tt.want)
			}
		})
	}
}
