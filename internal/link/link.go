package link

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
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
	Phase     Phase
	Since     time.Time // start of the phase
	From, To  string    // URIs without credentials; "" if not known yet
	LocalConn string    // name of the link's publishing connection to this node; "": none
	Blocked   string    // why the destination does not take the messages that the link has; "": it does
	Error     string    // last error, even if the link is running again; "": none
	FailedAt  time.Time

	Moved   uint64        // number of messages since the link was started
	Waiting int64         // number of messages at the source a few seconds ago; -1: unknown
	Behind  time.Duration // approximate time that the messages being moved have waited at the source; 0 if none wait
}

// A Link is a running Job.
type Link struct {
	Job
	Moved atomic.Uint64 // number of messages moved

	// What one attempt leaves to the next:
	probe      atomic.Pointer[Message] // see Probe
	returnedTo atomic.Pointer[string]  // queue that has delivered an OftenReturned message; nil: none
	awaited    atomic.Int64            // cost of the message for which an empty limiter has found no room; 0: none

	supervisor *Supervisor
	cancel     context.CancelCauseFunc
	done       chan struct{}
	retry      chan struct{} // capacity 1: start the next attempt now
	reconciled chan struct{} // capacity 1

	mu            sync.Mutex // guards the fields below
	state         State
	to            *Peer // connection of the latest attempt; nil if the remote end is not a broker
	cancelAttempt context.CancelCauseFunc
	warned        warning // by ReportFailure and reportRefusal
}

// A warning is the error that was logged last.
type warning struct {
	text string
	at   time.Time
}

// renew reports whether text should be logged, and records it if so. The same text is repeated only after
// warningInterval.
func (w *warning) renew(text string) bool {
	if text == w.text && time.Since(w.at) <= warningInterval {
		return false
	}
	*w = warning{text, time.Now()}
	return true
}

// Reconciled returns a channel that receives a value after Supervisor.Changed.
func (l *Link) Reconciled() <-chan struct{} { return l.reconciled }

// State returns the link's present state.
func (l *Link) State() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.state
	s.Moved = l.Moved.Load()
	if l.to != nil && l.to.Blocked() {
		s.Blocked = "the destination is low on memory or disk space"
		if l.to.URI.AMQP10 {
			s.Blocked = "the destination gives no credit: it may be low on memory or disk space"
		}
	}
	return s
}

// Up sets the phase to Running. from and to are the link's connections.
func (l *Link) Up(from, to *Peer) { l.UpAt(from.URI.Safe, to.URI.Safe, to.Name) }

// UpAt does the same as Up for a link whose remote end is not a broker. localConn is State.LocalConn.
func (l *Link) UpAt(from, to, localConn string) {
	l.set(func(s *State) { s.Phase, s.From, s.To, s.LocalConn = Running, from, to, localConn })
	l.supervisor.opt.Log.Info("link running", "link", l.LogName, "from", from, "to", to)
}

// setDestination records a new connection to the destination.
func (l *Link) setDestination(d *Destination) {
	if d.Sender == nil {
		d.Conn.WatchBlocked(nil)
	}
	to := d.Peer()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.to = to
	if l.state.Phase != Starting {
		l.state.To, l.state.LocalConn = to.URI.Safe, to.Name
	}
}

// setRunning sets the phase to Running, unless it is already.
func (l *Link) setRunning() {
	if l.State().Phase != Running {
		l.set(func(s *State) { s.Phase = Running })
	}
}

// ReportFailure sets the phase to Failed while the attempt continues: the link keeps its messages, which do not get
// through for now. Call ReportProgress when they do again.
func (l *Link) ReportFailure(err error) {
	text, now := Reason(err), time.Now()
	l.set(func(s *State) { s.Phase, s.Blocked, s.Error, s.FailedAt = Failed, text, text, now })
	l.warn("link not running", text)
}

// reportRefusal shows that the link runs, but is blocked by a refusal. That causes no event, because a queue that is
// nearly full refuses many times a second.
func (l *Link) reportRefusal(text string) {
	l.mu.Lock()
	l.state.Blocked, l.state.Error, l.state.FailedAt = text, text, time.Now()
	l.mu.Unlock()
	l.setRunning()
	l.warn("link blocked", text)
}

// ReportProgress shows that the link runs, and is not blocked.
func (l *Link) ReportProgress() {
	l.mu.Lock()
	l.state.Blocked = ""
	l.mu.Unlock()
	l.setRunning()
}

// warn logs a warning, unless it has recently logged the same reason.
func (l *Link) warn(message, reason string) {
	l.mu.Lock()
	say := l.warned.renew(reason)
	l.mu.Unlock()
	if say {
		l.supervisor.opt.Log.Warn(message, "link", l.LogName, "error", reason)
	}
}

// set changes the state. During edit, Since is still that of the previous phase.
func (l *Link) set(edit func(*State)) {
	l.mu.Lock()
	edit(&l.state)
	l.state.Since = time.Now()
	l.mu.Unlock()
	l.supervisor.opt.Changed(l)
}

func (l *Link) restart() {
	pulse.Signal(l.retry)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelAttempt != nil {
		l.cancelAttempt(errRestart)
	}
}

const (
	stableAfter     = 10 * time.Second // an attempt that ran for this long resets the number of failures
	firstPauseMax   = time.Second
	pauseMax        = 30 * time.Second // maximum between attempts, unless Delay is longer
	warningInterval = 10 * time.Minute // interval for logging the same error again
	// Each attempt that an Unreadable message ends returns that message and its neighbours. From this number of such
	// attempts on, the pause begins at unreadablePause and doubles without limit: 20 returns then take months.
	unreadableMax   = 3
	unreadablePause = time.Minute
)

// retryLoop repeats attempts until ctx ends.
func (l *Link) retryLoop(ctx context.Context) {
	failures, unreadable := 0, 0
	var warned warning
	restarted := func() {
		unreadable = 0
		l.SetProbe(nil) // the operator may have removed that message
	}
	for ctx.Err() == nil {
		select {
		case <-l.retry:
			restarted()
		default:
		}
		err := l.runAttempt(ctx)
		switch {
		case ctx.Err() != nil:
			continue
		case errors.Is(err, Again), errors.Is(err, errRestart):
			continue
		case err == nil:
			l.set(func(s *State) { s.Phase = Done })
			l.supervisor.opt.Log.Info("link finished", "link", l.LogName, "messages", l.Moved.Load())
			<-ctx.Done()
			continue
		}
		text, before := Reason(err), l.State()
		stable := before.Phase == Running && time.Since(before.Since) >= stableAfter
		if stable {
			unreadable = 0
		}
		var long time.Duration
		if Unreadable(err) {
			unreadable++
			if unreadable >= unreadableMax {
				long = unreadablePause << min(unreadable-unreadableMax, 20)
				text += fmt.Sprintf(". A message may be unreadable: the link pauses for %v, or until a restart", long)
			}
		}
		l.set(func(s *State) {
			s.Phase, s.Error, s.FailedAt, s.LocalConn, s.Waiting, s.Behind = Failed, text, time.Now(), "", -1, 0
			s.Blocked = ""
		})
		if warned.renew(text) {
			l.supervisor.opt.Log.Warn("link not running", "link", l.LogName, "error", text)
		}
		failures++
		if stable {
			failures = 0
		}
		var next <-chan time.Time
		if l.Delay > 0 && !tooLarge(err) { // each attempt would return that message
			next = time.After(max(long, pause(l.Delay, failures)))
		}
		select {
		case <-next:
		case <-l.retry:
			restarted()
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
		return rand.N(min(delay, firstPauseMax))
	}
	d := delay
	for range min(failures, 10) - 1 {
		d = min(2*min(d, math.MaxInt64/2), max(delay, pauseMax))
	}
	return d/2 + rand.N(d/2+1)
}

func (l *Link) runAttempt(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l.mu.Lock()
	l.cancelAttempt = cancel
	l.mu.Unlock()
	l.set(func(s *State) { s.Phase, s.Blocked = Starting, "" })
	return l.Run(ctx, l)
}
