package queue

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The log that the next leader gets has no message whose dead letter has arrived, and every other message.
func TestHoldWaitsForDeadLetters(t *testing.T) {
	for name, tc := range map[string]struct {
		before, during []bool // outcomes of the dead letters while the queue is paused: before Hold, and during Hold
		left           string
		waits          time.Duration
	}{
		"arrived before":   {before: []bool{true, true}, left: "m3"},
		"arrive meanwhile": {before: []bool{true}, during: []bool{true}, left: "m3"},
		"one fails":        {during: []bool{false, true}, left: "m1 m3"},
		"one is slow":      {during: []bool{true}, left: "m2 m3", waits: letterTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			set := lettering(0)
			set.MaxLength = 1
			onMirrors(t, set, func(s *stage, mode *atomic.Uint32) {
				for _, body := range names(3) {
					s.publish(body)
					s.log.Commit()
					synctest.Wait()
				}
				s.want("dead", strings.Join(s.dead, " "), "m1:maxlen m2:maxlen")
				mode.Store(uint32(Paused))
				report := func(outcomes []bool) {
					for _, ok := range outcomes {
						s.arrived[0](ok)
						s.arrived = s.arrived[1:]
					}
					synctest.Wait()
				}
				report(tc.before)
				began, held := time.Now(), make(chan struct{})
				go func() { // ends with Hold
					s.q.Hold()
					close(held)
				}()
				synctest.Wait()
				report(tc.during)
				<-held
				if waited := time.Since(began); waited != tc.waits {
					t.Errorf("Hold has waited for %v, want %v", waited, tc.waits)
				}
				s.want("left in the log", s.log.Bodies(), tc.left)
				mode.Store(uint32(Committed))
				s.q.Wake()
			})
		})
	}
}
