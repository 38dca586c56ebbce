package queue

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// onMirrors is onStage for a queue whose mode a test can change.
func onMirrors(t *testing.T, set Settings, f func(s *stage, mode *atomic.Uint32)) {
	t.Helper()
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		var mode atomic.Uint32
		mode.Store(uint32(Committed))
		s := newStage(t, set, func(l *fakeLog) Storage {
			st := l.storage()
			st.Mode = func() Mode { return Mode(mode.Load()) }
			return st
		})
		f(s, &mode)
		s.q.Delete(false, false)
		synctest.Wait()
		s.log.Answer()
		synctest.Wait()
	})
}

// A message counts when it is committed: for consumers, for its publisher and for those that it pushes out.
func TestCommitted(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 3
	onMirrors(t, set, func(s *stage, _ *atomic.Uint32) {
		s.publish(names(3)...)
		s.log.Commit()
		s.publish("m4", "m5")
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack ack")
		s.want("left in the log", s.log.Bodies(), "m1 m2 m3 m4 m5")
		s.log.Commit()
		synctest.Wait()
		s.want("dead", strings.Join(s.dead, " "), "")
		s.want("left in the log", s.log.Bodies(), "m3 m4 m5")
		s.publish("m6")
		s.log.Fail()
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack ack ack ack nack")
		s.consume(0)
		s.want("delivered", s.drain(), "m3 m4 m5")
		s.publish("m7", "m8")
		s.want("delivered too early", s.drain(), "")
		s.log.Commit()
		s.want("delivered", s.drain(), "m7 m8")
	})
}

// A commit may be put off only while no publisher, consumer or call can be waiting for it.
func TestUnawaitedCommit(t *testing.T) {
	for name, tt := range map[string]struct {
		before    func(*stage)
		confirmed bool
		want      bool
	}{
		"nobody":      {func(*stage) {}, false, true},
		"a publisher": {func(*stage) {}, true, false},
		"a consumer":  {func(s *stage) { s.consume(0) }, false, false},
		"a call that has waited before": {func(s *stage) {
			s.publish("m1")
			go s.q.Purge()
			synctest.Wait()
			s.log.Commit()
			synctest.Wait()
			s.log.Answer()
			synctest.Wait()
		}, false, false},
		"a call that did not have to wait": {func(s *stage) { s.q.Touch() }, false, true},
	} {
		onMirrors(t, NoSettings(), func(s *stage, _ *atomic.Uint32) {
			tt.before(s)
			m := messageSpec{body: "m", key: "q", size: 10, persistent: true}.message()
			ev := Publish(m, nil, 0)
			if tt.confirmed {
				ev = Publish(m, s, 1)
			}
			s.q.Submit([]Event{ev})
			m.Release(1)
			synctest.Wait()
			if got := s.log.Live[len(s.log.Live)-1].Unawaited; got != tt.want {
				t.Errorf("with %s: Unawaited is %v", name, got)
			}
			s.log.Commit()
		})
	}
}

// Messages beyond the hot part stay in the log, in order.
func TestCommittedCold(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, _ *atomic.Uint32) {
		s.publish(names(9)...)
		s.log.Commit()
		synctest.Wait()
		if n := s.q.state.ready.n; n != 2 || s.ready() != 9 {
			t.Errorf("%d messages of %d are in memory, want 2 of 9", n, s.ready())
		}
		s.publish("m10")
		s.consume(0)
		s.want("delivered", s.drain(), strings.Join(names(9), " "))
		s.log.Commit()
		s.want("delivered", s.drain(), "m10")
	})
}

// A queue that rejects publishes over its limit also counts uncommitted messages.
func TestCommittedRefuses(t *testing.T) {
	set := NoSettings()
	set.MaxLength, set.Overflow = 2, RejectPublish
	onMirrors(t, set, func(s *stage, _ *atomic.Uint32) {
		s.publish(names(4)...)
		s.log.Commit()
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "nack nack ack ack")
	})
}

// A paused queue accepts and delivers nothing, keeps its events, and can be stopped.
func TestResting(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		s.consume(0)
		s.publish("m1")
		mode.Store(uint32(Paused))
		s.q.Hold()
		s.log.Commit()
		s.leave("m2")
		synctest.Wait()
		s.want("delivered", strings.Join(s.sess.got, " "), "")
		s.want("in the log", s.log.Bodies(), "m1")
		mode.Store(uint32(Committed))
		s.q.Wake()
		synctest.Wait()
		s.log.Commit()
		s.want("delivered", s.drain(), "m1 m2")
		mode.Store(uint32(Paused))
		s.leave("m3")
		s.q.Halt()
		s.q.Stop()
		synctest.Wait()
		s.want("delivered", s.drain(), "")
	})
}

// Requests to a queue that is paused for long fail, except those that only withdraw something.
func TestPausedForLong(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		s.publish("m1")
		s.log.Commit()
		s.consume(0)
		s.want("delivered", s.drain(), "m1")
		mode.Store(uint32(Paused))
		s.publish("m2")
		var wg sync.WaitGroup
		var err error
		wg.Go(func() { _, err = s.q.Purge() })
		wg.Go(func() { s.q.Leave(s.sess) })
		wg.Wait() // time passes
		const want = "NOT_FOUND - queue 'q' in vhost '/' cannot be used now: this node is cut off from its cluster"
		if err == nil || err.Error() != want {
			t.Errorf("a purge: %v", err)
		}
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack nack")
		began := time.Now()
		if _, err := s.q.Get(s.sess, true); err == nil || time.Since(began) > 0 {
			t.Errorf("who comes later waits for %v: %v", time.Since(began), err)
		}
		mode.Store(uint32(Committed))
		s.q.Wake()
		synctest.Wait()
		s.publish("m3")
		s.log.Commit()
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack nack ack")
		mode.Store(uint32(Paused))
		s.q.Purge()
		if time.Since(began) != LeaderTimeout*time.Millisecond {
			t.Errorf("when the queue rests again, somebody waits for %v", time.Since(began))
		}
		mode.Store(uint32(Committed))
		s.q.Wake()
		if n, err := s.q.Purge(); n != 1 || err != nil {
			t.Errorf("%d messages purged (%v), want 1", n, err)
		}
		if st, _ := s.q.Stats(); st.Ready != 0 || st.Unacked != 0 || st.Consumers != 0 {
			t.Errorf("in the end there is %+v", st)
		}
	})
}

// Requests have failed because no node led the queue. When this node begins to lead it, paused at first, they wait
// again.
func TestPausedWhenLeading(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		s.q.inboxMax = DefaultInboxMax // nobody waits for room
		s.q.Follow(nil)
		s.publish("m1")
		time.Sleep(2 * LeaderTimeout * time.Millisecond)
		synctest.Wait()
		if !s.q.proxy.down {
			t.Error("the queue is not down")
		}
		mode.Store(uint32(Paused))
		st := s.log.again()
		st.Mode = func() Mode { return Mode(mode.Load()) }
		s.q.Lead(st)
		synctest.Wait()
		if s.q.unavailable {
			t.Error("the queue is down, though it has just begun to rest")
		}
		s.publish("m2")
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "nack")
		mode.Store(uint32(Committed))
		s.q.Wake()
		synctest.Wait()
		s.log.Commit()
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "nack ack")
	})
}

// withDying runs f with a queue that has dead letters, and a client that has its only message, m1.
func withDying(t *testing.T, f func(s *stage, mode *atomic.Uint32)) {
	set := NoSettings()
	set.DeadLetter = true
	onMirrors(t, set, func(s *stage, mode *atomic.Uint32) {
		s.publish("m1")
		s.log.Commit()
		s.consume(0)
		synctest.Wait()
		f(s, mode)
	})
}

// A message that is rejected during a long pause is dead-lettered when the queue continues.
func TestDiesWhilePaused(t *testing.T) {
	withDying(t, func(s *stage, mode *atomic.Uint32) {
		mode.Store(uint32(Paused))
		s.q.Submit([]Event{Reject(s.sess.all[0].Handle, false)})
		time.Sleep(2 * LeaderTimeout * time.Millisecond)
		synctest.Wait()
		if s.q.work == nil || len(s.dead) > 0 {
			t.Errorf("a queue that rests has let go of what died: %q", s.dead)
		}
		mode.Store(uint32(Committed))
		s.q.Wake()
		synctest.Wait()
		s.want("dead", strings.Join(s.dead, " "), "m1:rejected")
	})
}

// A message that is rejected right before the queue is deleted, while another goroutine runs it, is dead-lettered.
func TestDiesBeforeDelete(t *testing.T) {
	withDying(t, func(s *stage, _ *atomic.Uint32) {
		proceed := make(chan struct{})
		s.q.post(atOnce, func(int64) { <-proceed }, nil)
		s.q.Submit([]Event{Reject(s.sess.all[0].Handle, false)})
		go s.q.Delete(false, false)
		synctest.Wait()
		close(proceed)
		synctest.Wait()
		s.want("dead", strings.Join(s.dead, " "), "m1:rejected")
	})
}

// Calls that wait for the log when the node is cut off fail too, and do not keep it from stopping.
func TestCutOffMeanwhile(t *testing.T) {
	for _, commit := range []bool{false, true} {
		onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
			s.publish(names(9)...)
			if commit {
				s.log.Commit()
				s.q.Get(s.sess, true)
				s.q.Get(s.sess, true) // the others are on disk only
			}
			answer := make(chan error, 1)
			go func() {
				_, err := s.q.Get(s.sess, true)
				answer <- err
			}()
			synctest.Wait()
			mode.Store(uint32(Paused))
			if commit {
				s.log.Answer()
			} else {
				s.log.Fail()
			}
			if err := <-answer; err == nil { // time passes
				t.Error("a message is got")
			}
			mode.Store(uint32(Committed))
			s.q.Wake()
		})
	}
}

// leave publishes a message without waiting, even if the queue is slowing its publishers.
func (s *stage) leave(body string) {
	m := messageSpec{body: body, key: "q", size: 1000, persistent: true}.message()
	go func() {
		s.q.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
	}()
}

// A queue gets mirrors while it runs: messages accepted before that need no commit.
func TestBecomesMirrored(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		mode.Store(uint32(Direct))
		s.publish("m1", "m2")
		mode.Store(uint32(Committed))
		s.publish("m3")
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2")
		s.log.Commit()
		s.want("delivered", s.drain(), "m3")
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack ack")
	})
}

// The timer may fire for an ordinary deadline just as the queue pauses. That is not the timeout of the pause.
func TestLateTickDoesNotEndPause(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		s.q.inboxMax = DefaultInboxMax // nobody waits for room
		mode.Store(uint32(Paused))
		s.publish("m1")
		s.q.mu.Lock()
		s.q.timer.Stop() // a timer that has fired is stopped, so the tick has to set the timer again
		s.q.mu.Unlock()
		s.q.tick()
		time.Sleep(LeaderTimeout / 2 * time.Millisecond)
		synctest.Wait()
		s.q.mu.Lock() // orders this read before the timer's write
		s.want("outcomes", strings.Join(s.outcomes, " "), "")
		s.q.mu.Unlock()
		time.Sleep(LeaderTimeout * time.Millisecond)
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "nack")
	})
}

// Messages that the log commits while the queue is paused are confirmed before another node takes over, and published
// only once. The same holds if the queue continues on this node.
func TestAnsweredBeforeItMoves(t *testing.T) {
	for _, moves := range []bool{true, false} {
		onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
			s.publish("m1", "m2")
			mode.Store(uint32(Paused))
			s.q.Hold()
			s.log.Commit()
			synctest.Wait()
			s.want("outcomes", strings.Join(s.outcomes, " "), "")
			s.q.FlushConfirms()
			s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack")
			if moves {
				s.q.Follow(nil)
				s.q.Lead(s.log.again())
			} else {
				mode.Store(uint32(Committed))
				s.q.Wake()
			}
			synctest.Wait()
			if st, _ := s.q.Stats(); st.Ready != 2 {
				t.Errorf("moves: %v. There are %d messages, want 2", moves, st.Ready)
			}
			s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack")
		})
	}
}
