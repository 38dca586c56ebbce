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

	"github.com/warrenmq/warren/internal/budget"
)

// A Job is the definition of a link.
type Job struct {
	Key   string // permanent identifier
	About string // name in logs
	// Configuration of the link. When it changes (by reflect.DeepEqual), the link is restarted.
	Config any
	Delay  time.Duration // pause between attempts, approximately; 0: only one attempt
	Own    bool          // always run the link on this node, without calling Options.Mine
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

// Options are the parameters of NewCrew.
type Options struct {
	Log *slog.Logger
	// Jobs returns the links to run. It is called again after Changed.
	Jobs func() []Job
	// Mine reports whether this node runs the link with the given Key: in a cluster each link runs on one node. Call
	// Changed when its result changes.
	Mine func(key string) bool
	// Changed is called after each change of a link's state.
	Changed func(l *Link)
}

// A Crew runs links according to their definitions, until it is closed.
type Crew struct {
	opt     Options
	changed chan struct{} // capacity 1: Jobs must be called again
	stop    chan struct{}
	stopped chan struct{} // closed when reconcile has ended
	tasks   sync.WaitGroup

	mu      sync.Mutex       // guards the fields below
	links   map[string]*Link // running links, by Key
	leaving map[string]*Link // links that have been told to end, by Key; a new link with the same Key waits for them
}

// calm is the minimum interval between calls of Jobs, as many definitions may change in a short time.
const calm = 50 * time.Millisecond

// NewCrew creates a Crew and starts it.
func NewCrew(opt Options) *Crew {
	c := &Crew{opt: opt, changed: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{}),
		links: make(map[string]*Link), leaving: make(map[string]*Link)}
	c.Changed()
	go c.reconcile() // ends when stop is closed
	return c
}

// Changed reports that definitions, or anything else that links depend on, may have changed. It does not block.
func (c *Crew) Changed() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *Crew) reconcile() {
	defer close(c.stopped)
	for {
		select {
		case <-c.changed:
		case <-c.stop:
			return
		}
		begun := time.Now()
		c.want(c.opt.Jobs())
		for _, l := range c.Links() {
			select {
			case l.poked <- struct{}{}:
			default:
			}
		}
		select {
		case <-time.After(max(calm, 9*time.Since(begun))): // spend at most a tenth of the time here
		case <-c.stop:
			return
		}
	}
}

// want starts and ends links so that exactly jobs are running. It does not wait for links to end.
func (c *Crew) want(jobs []Job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wanted := make(map[string]bool, len(jobs))
	for _, j := range jobs {
		wanted[j.Key] = true
		l := c.links[j.Key]
		if !j.Own && !c.opt.Mine(j.Key) {
			c.dismiss(l, errStopped)
			continue
		}
		if l != nil && reflect.DeepEqual(l.Config, j.Config) {
			continue
		}
		c.dismiss(l, &Changed{j.Config})
		c.links[j.Key] = c.start(j, c.leaving[j.Key])
	}
	for key, l := range c.links {
		if !wanted[key] {
			c.dismiss(l, ErrRemoved)
		}
	}
}

// dismiss ends l, if it is not nil. The caller holds mu.
func (c *Crew) dismiss(l *Link, why error) {
	if l == nil {
		return
	}
	l.end(why)
	delete(c.links, l.Key)
	c.leaving[l.Key] = l
}

// start runs j as soon as before, its predecessor, has ended. The caller holds mu.
func (c *Crew) start(j Job, before *Link) *Link {
	ctx, end := context.WithCancelCause(context.Background())
	l := &Link{
		Job:   j,
		crew:  c,
		end:   end,
		gone:  make(chan struct{}),
		again: make(chan struct{}, 1),
		poked: make(chan struct{}, 1),
		state: State{Since: time.Now(), Waiting: -1},
	}
	c.tasks.Go(func() { // ends with ctx
		if before != nil {
			<-before.gone
			l.returnedTo.Store(before.returnedTo.Load())
		}
		l.work(ctx)
		l.SetProbe(nil)
		close(l.gone)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.leaving[l.Key] == l {
			delete(c.leaving, l.Key)
		}
	})
	return l
}

// Links returns the links that run on this node, sorted by Key.
func (c *Crew) Links() []*Link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.links), func(a, b *Link) int { return cmp.Compare(a.Key, b.Key) })
}

// Restart restarts a link at once. It reports whether there is one.
func (c *Crew) Restart(key string) bool {
	c.mu.Lock()
	l := c.links[key]
	c.mu.Unlock()
	if l != nil {
		l.restart()
	}
	return l != nil
}

// Close ends all links and waits for them. The objects that they have declared at other brokers remain for the next
// start.
func (c *Crew) Close() {
	close(c.stop)
	<-c.stopped
	c.mu.Lock()
	for _, l := range c.links {
		l.end(errStopped)
	}
	c.mu.Unlock()
	c.tasks.Wait()
}
