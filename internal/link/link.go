package link

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// A Phase is a stage in the life of a link.
type Phase uint8

// The phases.
const (
	Starting Phase = iota
	Running
	Failed  // waiting for the next attempt, if there is one
	Done    // finished for good
	Removed // no longer defined
)

// A State describes a link at one moment.
type State struct {
	Phase    Phase
	Since    time.Time // start of the phase
	From, To string    // URIs without credentials; "" if not known yet
	Near     string    // name of the link's publishing connection to this node; "": none
	Blocked  bool      // the destination blocks publishers, for lack of memory or disk space
	Error    string    // last error, even if the link is running again; "": none
	FailedAt time.Time

	Moved   uint64        // number of messages since the link was started
	Waiting int64         // number of messages at the source a few seconds ago; -1: unknown
	Behind  time.Duration // approximate time that the messages being moved have waited at the source; 0 if none wait
}

// A Link is a running Job.
type Link struct {
	Job
	Moved atomic.Uint64 // number of messages moved

	crew  *Crew
	end   context.CancelCauseFunc
	gone  chan struct{}
	again chan struct{} // capacity 1: start the next attempt now
	poked chan struct{} // capacity 1

	mu      sync.Mutex // guards the fields below
	state   State
	to      *Conn // connection of the latest attempt; nil if the far end is not a broker
	attempt context.CancelCauseFunc
	warned  warning // by Fails
}

// A warning is the error that was logged last.
type warning struct {
	text string
	at   time.Time
}

// renew reports whether text should be logged, and records it if so. The same text is repeated only after sayAgain.
func (w *warning) renew(text string) bool {
	if text == w.text && time.Since(w.at) <= sayAgain {
		return false
	}
	*w = warning{text, time.Now()}
	return true
}

// Poked returns a channel that receives a value after Crew.Changed.
func (l *Link) Poked() <-chan struct{} { return l.poked }

// State returns the link's present state.
func (l *Link) State() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.state
	s.Moved = l.Moved.Load()
	s.Blocked = s.Phase == Running && l.to != nil && l.to.blocked.Load()
	return s
}

// Up sets the phase to Running. from and to are the link's connections.
func (l *Link) Up(from, to *Conn) {
	to.heedBlocked()
	l.mu.Lock()
	l.to = to
	l.mu.Unlock()
	l.Runs(from.URI.Safe, to.URI.Safe, to.Name)
}

// Runs does the same as Up for a link whose far end is not a broker. near is State.Near.
func (l *Link) Runs(from, to, near string) {
	again := l.State().Phase == Failed
	l.set(func(s *State) { s.Phase, s.From, s.To, s.Near = Running, from, to, near })
	if !again { // not after Fails, which limits its own messages
		l.crew.opt.Log.Info("link running", "link", l.About, "from", from, "to", to)
	}
}

// Fails sets the phase to Failed while the attempt continues, because no messages get through for now. Call Runs when
// they do again.
func (l *Link) Fails(err error) {
	text, now := Reason(err), time.Now()
	l.set(func(s *State) { s.Phase, s.Error, s.FailedAt = Failed, text, now })
	l.mu.Lock()
	say := l.warned.renew(text)
	l.mu.Unlock()
	if say {
		l.crew.opt.Log.Warn("link not running", "link", l.About, "error", text)
	}
}

// set changes the state. During edit, Since is still that of the previous phase.
func (l *Link) set(edit func(*State)) {
	l.mu.Lock()
	edit(&l.state)
	l.state.Since = time.Now()
	l.mu.Unlock()
	l.crew.opt.Changed(l)
}

func (l *Link) restart() {
	select {
	case l.again <- struct{}{}:
	default:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.attempt != nil {
		l.attempt(errRestart)
	}
}

const (
	soundAfter = 10 * time.Second // an attempt that ran for this long resets the number of failures
	soon       = time.Second
	pauseMax   = 30 * time.Second // maximum between attempts, unless Delay is longer
	sayAgain   = 10 * time.Minute // interval for logging the same error again
)

// work repeats attempts until ctx ends.
func (l *Link) work(ctx context.Context) {
	failures := 0
	var warned warning
	for ctx.Err() == nil {
		select {
		case <-l.again:
		default:
		}
		err := l.try(ctx)
		switch {
		case ctx.Err() != nil:
			continue
		case errors.Is(err, Again), errors.Is(err, errRestart):
			continue
		case err == nil:
			l.set(func(s *State) { s.Phase = Done })
			l.crew.opt.Log.Info("link finished", "link", l.About, "messages", l.Moved.Load())
			<-ctx.Done()
			continue
		}
		text, lasted := Reason(err), time.Duration(0)
		l.set(func(s *State) {
			if s.Phase == Running {
				lasted = time.Since(s.Since)
			}
			s.Phase, s.Error, s.FailedAt, s.Near, s.Waiting, s.Behind = Failed, text, time.Now(), "", -1, 0
		})
		if warned.renew(text) {
			l.crew.opt.Log.Warn("link not running", "link", l.About, "error", text)
		}
		if failures++; lasted >= soundAfter {
			failures = 0
		}
		var next <-chan time.Time
		if l.Delay > 0 {
			next = time.After(pause(l.Delay, failures))
		}
		select {
		case <-next:
		case <-l.again:
		case <-ctx.Done():
		}
	}
	if context.Cause(ctx) == ErrRemoved {
		l.set(func(s *State) { s.Phase = Removed })
	}
}

// pause returns the time to wait after a number of failures in a row. It is random, so that links that failed together
// do not reconnect together.
func pause(delay time.Duration, failures int) time.Duration {
	if failures == 0 {
		return rand.N(min(delay, soon))
	}
	d := delay
	for range min(failures, 10) - 1 {
		d = min(2*min(d, math.MaxInt64/2), max(delay, pauseMax))
	}
	return d/2 + rand.N(d/2+1)
}

func (l *Link) try(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l.mu.Lock()
	l.attempt = cancel
	l.mu.Unlock()
	l.set(func(s *State) { s.Phase = Starting })
	return l.Run(ctx, l)
}
