package fair

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

// A Scheduler lets the busy vhosts of a node use only the processor time that no other work wants, in fair turns.
//
// Go's scheduler has no priorities. It gives a goroutine 10 ms at a time, and hardly looks at the sockets while any
// goroutine can run. So a message that passes four goroutines may take 100 ms behind another vhost's fanout. Therefore
// work pauses after each time slice of its vhost, until a processor is idle. A pause waits for nothing else, so it
// cannot deadlock. A vhost that has the node to itself never pauses.
//
// The zero Scheduler pauses nothing. Any goroutine may use a Scheduler.
type Scheduler struct {
	machine atomic.Pointer[machine] // nil before Start
	last    atomic.Pointer[Share]   // that has worked
	shared  atomic.Int64            // until when the node counts as shared, see machine.now; 0: it does not
	paused  Queue                   // in nanoseconds; the turn is for calling awaitIdle
}

const (
	sliceOfCore = 250 * time.Microsecond // a slice is so long for each processor, which keeps the rate of pauses
	sliceMax    = 5 * time.Millisecond
	sharedFor   = 10 * time.Second // after work for a second vhost
	quietAfter  = time.Second / 10 // without such work the slices are long, which costs the busy vhost less
	lightShare  = 8                // a vhost that works for less than this fraction of the time never pauses
)

var slice = int64(sliceOfCore) * int64(runtime.GOMAXPROCS(0))

type machine struct {
	awaitIdle  func()
	began      time.Time
	background Share // see Scheduler.Background
}

// now returns monotonic nanoseconds, which are positive.
func (m *machine) now() int64 { return int64(time.Since(m.began)) + 1 }

// Start makes work pause by awaitIdle, which returns when a processor has had nothing else to do. Only the first call
// has an effect.
func (s *Scheduler) Start(awaitIdle func()) {
	s.machine.CompareAndSwap(nil, &machine{awaitIdle, time.Now(), Share{scheduler: s}})
}

// Background returns a Pacer for work that belongs to no vhost. All such work has one Share. It pauses even on a node
// that is not shared, and never makes a vhost pause. So monitoring costs a lone vhost nothing.
func (s *Scheduler) Background(user string) Pacer {
	if m := s.machine.Load(); m != nil {
		return Pacer{Share: &m.background, User: user}
	}
	return Pacer{}
}

// A Share is a vhost's part in a Scheduler.
type Share struct {
	scheduler *Scheduler
	vhost     string
	drainedAt atomic.Int64 // when a leaky bucket with the vhost's work since its last pause is empty
}

// NewShare returns the Share of a vhost.
func (s *Scheduler) NewShare(vhost string) *Share { return &Share{scheduler: s, vhost: vhost} }

// exhausted reports whether the vhost has used its time slice.
func (s *Share) exhausted(now int64) bool { return s.drainedAt.Load()-now > slice*lightShare }

// Contended notes that the vhost works, and reports whether another vhost has worked recently.
func (s *Share) Contended() bool {
	p := Pacer{Share: s}
	p.Due()
	return p.Active()
}

// A Pacer follows the work of one goroutine for a user. A nil or zero Pacer never pauses.
type Pacer struct {
	Share *Share
	User  string

	since   int64 // of the work that is not charged yet; 0: there is none
	used    int64 // nanoseconds since the last pause
	granted int64 // end of the slice after the last pause
}

// Due charges the time since the previous call, and reports whether the caller has to Pause before further work.
func (p *Pacer) Due() bool {
	if p == nil || p.Share == nil {
		return false
	}
	s := p.Share.scheduler
	return (s.last.Load() != p.Share || s.shared.Load() != 0) && p.charge(s)
}

func (p *Pacer) charge(s *Scheduler) (due bool) {
	m := s.machine.Load()
	if m == nil {
		return false
	}
	at, until := m.now(), s.shared.Load()
	switch {
	case p.Share == &m.background:
	case s.last.Load() != p.Share:
		if s.last.Swap(p.Share) != nil {
			s.shared.Store(at + int64(sharedFor))
		}
	case at > until:
		s.shared.CompareAndSwap(until, 0)
		p.since = 0
		return false
	}
	if p.since != 0 {
		cost, bucket := at-p.since, &p.Share.drainedAt
		p.used += cost
		bucket.Store(max(bucket.Load(), at) + cost*lightShare) // a lost update only delays a pause
	}
	p.since = at
	return at > p.granted && p.Share.exhausted(at)
}

// Begin is called when work begins after a Rest. Some of it is done already.
func (p *Pacer) Begin(done time.Duration) {
	p.Due()
	if p.Active() {
		p.since = max(p.since-int64(done), 1)
	}
}

// Active reports whether the work since the last call of Due is charged, because the node is shared.
func (p *Pacer) Active() bool { return p != nil && p.since != 0 }

// Pause waits for the user's turn in a time slice of the vhost. Many short pieces of work share one slice.
func (p *Pacer) Pause() {
	s := p.Share.scheduler
	turn := s.paused.Join(Tenant{p.Share.vhost, p.User}, Limits{Node: 1})
	turn.Wait(context.Background())
	m := s.machine.Load()
	if asked := m.now(); p.Share.exhausted(asked) {
		m.awaitIdle()
		p.Share.drainedAt.Store(0)
		// A slice is longer after a long wait. Otherwise work that never pauses would starve the work that does.
		at, longer := m.now(), int64(sliceMax)
		if p.Share == &m.background || s.shared.Load()-at > int64(sharedFor-quietAfter) {
			longer = min((at-asked)/2, longer)
		}
		p.granted, p.used = at+max(slice, longer), max(p.used, slice)
	}
	turn.Done(int(min(p.used, 2*int64(sliceMax)))) // the time may include waits, or the light work of hours
	p.since, p.used = m.now(), 0
}

// Step is called between two steps of work, and pauses if that is Due. The caller must hold no lock.
func (p *Pacer) Step() {
	if p.Due() {
		p.Pause()
	}
}

// Rest is called before the goroutine waits for something else, which is not charged.
func (p *Pacer) Rest() {
	if p.Active() {
		p.Due()
		p.since = 0
	}
}
