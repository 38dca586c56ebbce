package link

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A Job is the definition of a link.
type Job struct {
	Key     string // permanent identifier
	LogName string // name in logs
	// Configuration of the link. When it changes (by reflect.DeepEqual), the link is restarted.
	Config    any
	Delay     time.Duration // pause between attempts, approximately; 0: only one attempt
	EveryNode bool          // always run the link on this node, without calling Options.RunsHere
	// Budget is charged for the deliveries from another broker, and for the message of Link.Probe.
	Budget *budget.Links
	// Run makes one attempt. It calls Up once messages can flow, and returns nil only when the link has finished its
	// work for good. When ctx ends, context.Cause returns the reason: ErrRemoved, a *Changed, or another error, for
	// which everything must be left as it is.
	Run func(ctx context.Context, l *Link) error
}

// Reasons for ending a link.
var (
	ErrRemoved = errors.New("link removed") // no longer defined: objects declared at the other end can be deleted
	errStopped = errors.New("link moved to another node")
	errRestart = errors.New("link restarted")
)

// Again is returned by Run to be called again at once.
var Again = errors.New("again") //lint:ignore ST1012 it is no fault

// Changed is the reason for ending a link that is replaced by one with a new Config.
type Changed struct{ Config any }

// Error implements error.
func (*Changed) Error() string { return "the link's definition has changed" }

// Options are the parameters of NewSupervisor.
type Options struct {
	Log *slog.Logger
	// Jobs returns the links to run. It is called again after Changed.
	Jobs func() []Job
	// RunsHere reports whether this node runs the link with the given Key: in a cluster each link runs on one node.
	// Call Changed when its result changes.
	RunsHere func(key string) bool
	// Changed is called after each change of a link's state.
	Changed func(l *Link)
	// Status describes a link.
	Status func(*Link) Status
}

// A Supervisor runs links according to their definitions, until it is closed.
type Supervisor struct {
	opt     Options
	changed chan struct{} // capacity 1: Jobs must be called again
	stop    chan struct{}
	stopped chan struct{} // closed when reconcile has ended
	tasks   sync.WaitGroup

	mu       sync.Mutex       // guards the fields below
	links    map[string]*Link // running links, by Key
	stopping map[string]*Link // links that have been told to end, by Key; a new link with the same Key waits for them
}

// reconcileInterval is the minimum interval between calls of Jobs, as many definitions may change in a short time.
const reconcileInterval = 50 * time.Millisecond

// NewSupervisor creates a Supervisor and starts it.
func NewSupervisor(opt Options) *Supervisor {
	s := &Supervisor{opt: opt, changed: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{}),
		links: make(map[string]*Link), stopping: make(map[string]*Link)}
	s.Changed()
	go s.reconcile() // ends when stop is closed
	return s
}

// Changed reports that definitions, or anything else that links depend on, may have changed. It does not block.
func (s *Supervisor) Changed() { pulse.Signal(s.changed) }

func (s *Supervisor) reconcile() {
	defer close(s.stopped)
	for {
		select {
		case <-s.changed:
		case <-s.stop:
			return
		}
		begun := time.Now()
		s.apply(s.opt.Jobs())
		for _, l := range s.Links() {
			pulse.Signal(l.reconciled)
		}
		if !pulse.Sleep(s.stop, max(reconcileInterval, 9*time.Since(begun))) { // spend at most a tenth of the time here
			return
		}
	}
}

// apply starts and ends links so that exactly jobs are running. It does not wait for links to end.
func (s *Supervisor) apply(jobs []Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := make(map[string]bool, len(jobs))
	for _, j := range jobs {
		wanted[j.Key] = true
		l := s.links[j.Key]
		if !j.EveryNode && !s.opt.RunsHere(j.Key) {
			s.stopLink(l, errStopped)
			continue
		}
		if l != nil && reflect.DeepEqual(l.Config, j.Config) {
			continue
		}
		s.stopLink(l, &Changed{j.Config})
		s.links[j.Key] = s.start(j, s.stopping[j.Key])
	}
	for key, l := range s.links {
		if !wanted[key] {
			s.stopLink(l, ErrRemoved)
		}
	}
}

// stopLink ends l, if it is not nil. The caller holds mu.
func (s *Supervisor) stopLink(l *Link, why error) {
	if l == nil {
		return
	}
	l.cancel(why)
	delete(s.links, l.Key)
	s.stopping[l.Key] = l
}

// start runs j as soon as before, its predecessor, has ended. The caller holds mu.
func (s *Supervisor) start(j Job, before *Link) *Link {
	ctx, end := context.WithCancelCause(context.Background())
	l := &Link{
		Job:        j,
		supervisor: s,
		cancel:     end,
		done:       make(chan struct{}),
		retry:      make(chan struct{}, 1),
		reconciled: make(chan struct{}, 1),
		state:      State{Since: time.Now(), Waiting: -1},
	}
	s.tasks.Go(func() { // ends with ctx
		if before != nil {
			<-before.done
			l.returnedTo.Store(before.returnedTo.Load())
		}
		l.retryLoop(ctx)
		l.SetProbe(nil)
		close(l.done)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.stopping[l.Key] == l {
			delete(s.stopping, l.Key)
		}
	})
	return l
}

// Links returns the links that run on this node, sorted by Key.
func (s *Supervisor) Links() []*Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.links), func(a, b *Link) int { return cmp.Compare(a.Key, b.Key) })
}

// Restart restarts a link at once. It reports whether there is one.
func (s *Supervisor) Restart(key string) bool {
	s.mu.Lock()
	l := s.links[key]
	s.mu.Unlock()
	if l != nil {
		l.restart()
	}
	return l != nil
}

// Close ends all links and waits for them. The objects that they have declared at other brokers remain for the next
// start.
func (s *Supervisor) Close() {
	close(s.stop)
	<-s.stopped
	s.mu.Lock()
	for _, l := range s.links {
		l.cancel(errStopped)
	}
	s.mu.Unlock()
	s.tasks.Wait()
}

// Statuses returns the status of all links.
func (s *Supervisor) Statuses() (out []Status) {
	for _, l := range s.Links() {
		out = append(out, s.opt.Status(l))
	}
	return out
}
