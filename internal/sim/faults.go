package sim

import (
	"cmp"
	"context"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/sim/simnet"
)

// A fault breaks something about a server, and returns the function that ends the fault.
type fault func(*server) (end func())

var faults = map[string]fault{
	"kill":   func(s *server) func() { return s.down((*server).kill) },
	"stop":   func(s *server) func() { return s.down((*server).stop) },
	"power":  func(s *server) func() { return s.down((*server).cutPower) },
	"freeze": freeze,
	"clock":  jumpClock,

	"cut":    func(s *server) func() { return s.setPaths(simnet.Path{Cut: true}, true) },
	"oneway": func(s *server) func() { return s.setPaths(simnet.Path{Cut: true}, false) },
	"delay":  func(s *server) func() { return s.setPaths(simnet.Path{Delay: rand.N(time.Second)}, true) },

	"full":   func(s *server) func() { return set(&s.disk.Full, true, false) },
	"reads":  func(s *server) func() { return set(&s.disk.ReadErrors, oneOf(0.1, 1), 0) },
	"writes": func(s *server) func() { return set(&s.disk.WriteErrors, oneOf(0.1, 1), 0) },
	"slow":   func(s *server) func() { return set(&s.disk.SyncTime, 1+rand.N(2*time.Second), s.syncTime) },

	"rot":   func(s *server) func() { s.corrupt("messages"); return func() {} },
	"flip":  whileDown(func(s *server) { s.corrupt(s.anyFolder()) }),
	"lose":  whileDown((*server).loseFile),
	"older": whileDown((*server).goBack),
}

// damaging are the faults that change stored data. They all hit the same server.
var damaging = []string{"rot", "flip", "lose", "older"}

func oneOf[T any](choices ...T) T { return choices[rand.N(len(choices))] }

func set[T any](field *T, value, usual T) (end func()) {
	*field = value
	return func() { *field = usual }
}

// injectFaults starts faults at random times, so that they overlap. It returns when all have ended.
func (r *run) injectFaults(d time.Duration) {
	var active sync.WaitGroup
	defer active.Wait()
	if len(r.faults) > 0 && r.stallMax > 0 {
		active.Go(func() { r.stall(d) })
	}
	for end := time.Now().Add(d); len(r.faults) > 0 && time.Now().Before(end); {
		if r.has("older") && (r.past == nil || rand.N(3) == 0) {
			r.past = r.bad.disk.Snapshot()
			r.Notef("snapshot of %s", r.bad)
		}
		provoked := sleepUnless(&r.provoke, rand.N(r.faultMax/oneOf[time.Duration](1, 4, 30)))
		name, victims := oneOf(r.faults...), []*server{cmp.Or(r.next, oneOf(r.servers...))}
		if slices.Contains(damaging, name) {
			victims[0] = r.bad
		} else if rand.N(5) == 0 {
			victims = slices.Clone(r.servers)
		}
		if !provoked { // an idle node has little to lose, so the fault comes during a sync or soon after it
			sleepUnless(&victims[0].disk.Syncing, time.Second)
			time.Sleep(rand.N(r.syncTime))
		}
		r.next = oneOf(victims[0], nil, nil)
		for _, s := range victims {
			length := rand.N(r.faultMax / oneOf[time.Duration](1, 4, 15))
			r.Notef("fault %s on %s, for %.1f s", name, s, length.Seconds())
			active.Go(func() {
				defer faults[name](s)()
				time.Sleep(length)
			})
		}
	}
}

// stall holds up single goroutines of all nodes, so that timers, disks and messages overtake them.
func (r *run) stall(d time.Duration) {
	setStalls := func(n uint64) {
		for _, s := range r.servers {
			if s.process != nil {
				s.process.SetStalls(n)
			}
		}
	}
	defer setStalls(0)
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(rand.N(r.stallMax)) {
		setStalls(3 + uint64(r.stallMax.Milliseconds())/2) // the longer, the rarer
	}
}

// sleepUnless sleeps, and reports whether a call of the hook has cut that short.
func sleepUnless(hook *func(), d time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	*hook = cancel
	<-ctx.Done()
	return ctx.Err() == context.Canceled
}

// afterWriteError may bring the next fault forward, so that it meets a node that is still handling the error.
func (s *server) afterWriteError() {
	if rand.N(4) == 0 {
		s.next = s
		time.AfterFunc(rand.N(oneOf(1, 5*s.syncTime, time.Second/2)), s.provoke)
	}
}

func freeze(s *server) (end func()) {
	p := s.process
	setFrozen := func(frozen bool) {
		if p != nil && p == s.process {
			p.SetFrozen(frozen)
		}
	}
	setFrozen(true)
	return func() { setFrozen(false) }
}

func jumpClock(s *server) (end func()) {
	setClock := func(ahead time.Duration) {
		s.clock = ahead
		if s.process != nil {
			s.process.SetClock(int64(ahead))
		}
	}
	setClock(rand.N(time.Minute) - 30*time.Second)
	s.Notef("  its clock is ahead by %.1f s", s.clock.Seconds())
	return func() { setClock(0) }
}

// setPaths changes the paths between s and one or all of the other servers. The clients still reach all nodes.
func (s *server) setPaths(p simnet.Path, bothWays bool) (end func()) {
	others := s.others()
	others = oneOf(others, others, []*server{oneOf(others...)})
	direction := "to and from"
	if !bothWays {
		direction = oneOf("to", "from")
	}
	s.Notef("  the paths of %s %s %v", s, direction, others)
	apply := func(p simnet.Path) {
		for _, other := range others {
			if direction != "from" {
				s.network.SetPath(s.host, other.host, p)
			}
			if direction != "to" {
				s.network.SetPath(other.host, s.host, p)
			}
		}
	}
	apply(p)
	return func() { apply(simnet.Path{}) }
}

// whileDown returns a fault that ends the node, and then damages its files.
func whileDown(damage func(*server)) fault {
	return func(s *server) func() {
		if s.Single && s.node == nil {
			return func() {}
		}
		end := (*server).stop // after a crash, damage to the last write of an only copy looks like a torn write
		if !s.Single && rand.N(2) == 0 {
			s.Notef("  %s is killed", s)
			end = (*server).kill
		}
		if !s.Single && rand.N(3) == 0 { // the damaged copy then takes part in the elections
			s.Notef("  the other nodes are killed for a moment")
			for _, other := range s.others() {
				time.AfterFunc(rand.N(4*time.Second), other.down((*server).kill))
			}
		}
		defer damage(s)
		return s.down(end)
	}
}

// anyFolder returns a folder that may be damaged. A single node with damaged definitions needs its operator.
func (s *server) anyFolder() string {
	if s.Single {
		return "messages"
	}
	return oneOf("messages", "messages", "messages", "definitions")
}

// corrupt flips bits in the files of a folder, or erases sectors.
func (s *server) corrupt(folder string) {
	files := s.disk.Files(folder)
	for range min(len(files), 1+rand.N(6)) {
		if name := oneOf(files...); rand.N(4) == 0 {
			s.Notef("  %s is zeroed at %d", name, s.disk.Zero(name))
		} else if strings.HasSuffix(name, ".log") && rand.N(2) == 0 {
			for range 30 {
				s.disk.Flip(name)
			}
			s.Notef("  %s has 30 flipped bits", name)
		} else {
			s.Notef("  %s has a flipped bit at %d", name, s.disk.Flip(name))
		}
	}
}

func (s *server) loseFile() {
	folder := s.anyFolder()
	if name := oneOf(append(s.disk.Files(folder), folder)...); name != folder && rand.N(3) == 0 {
		s.Notef("  %s is shortened to %d", name, s.disk.Shorten(name))
	} else {
		s.disk.Restore(nil, name)
		s.Notef("  %s is deleted", name)
	}
}

// goBack takes a file, a folder or all data from the last snapshot.
func (s *server) goBack() {
	folder := s.anyFolder()
	name := oneOf(".", folder, oneOf(append(s.disk.Files(folder), folder)...))
	s.disk.Restore(s.past, name)
	s.Notef("  %s comes back from the snapshot", filepath.Join(s.name, name))
}
