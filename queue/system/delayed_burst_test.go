package system

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Few stored messages stay in memory. A burst is read in large parts, although cached messages lie between the others.
func TestDelayedBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, size = 600, 16 << 10
		r := newWaitingRoom(t)
		defer r.h.Remove()
		r.cache.Limit, r.log.Prompt = 1<<30, false
		want := make([]string, n)
		for i := range n {
			turn := i * 277 % n
			r.publish(fmt.Sprint(turn, strings.Repeat("x", size)), 1000+turn)
			want[turn] = fmt.Sprint(turn)
		}
		synctest.Wait()
		if used := r.cache.Used(); used > 5*cachedBytesMax/2 { // the buffers are half full
			t.Errorf("%d bytes are in memory", used)
		}
		time.Sleep(time.Minute)
		reads := 0
		for ; r.log.Answer() > 0; synctest.Wait() {
			reads++
		}
		got := strings.Fields(r.after(0))
		for i := range got {
			got[i], _, _ = strings.Cut(got[i], "x")
		}
		r.want("released", strings.Join(got, " "), strings.Join(want, " "))
		if reads > 35 {
			t.Errorf("%d reads for %d MiB", reads, n*size>>20)
		}
	})
}

// Each release makes room for one more message. If that one were kept, it would keep the buffer of its neighbours too.
func TestSlowReleasesKeepFewBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		defer r.h.Remove()
		r.cache.Limit = 1 << 30
		body := strings.Repeat("x", 1000)
		for i := range cachedBytesMax / len(body) {
			r.publish(body, i)
		}
		for range 500 {
			time.Sleep(time.Millisecond)
			for range 16 {
				r.publish(body, 50_000)
				synctest.Wait()
			}
		}
		if used := r.cache.Used(); used > 5*cachedBytesMax/4 {
			t.Errorf("%d bytes are in memory", used)
		}
	})
}
