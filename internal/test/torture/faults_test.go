package torture

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A fault is something that happens to a cluster of three nodes with clients on all of them. It must be over when run
// returns.
type fault struct {
	name     string
	queues   int      // 0: three, each declared on another node
	settings []string // of each node
	disks    []string // size of each node's disk, if it is limited
	power    bool     // whether the power of the disks can be cut
	syncs    bool     // whether the disks can be slowed down
	run      func(s *scene)
}

const (
	ram        = "cluster_formation.node_type = ram\n"
	littleFree = "disk_free_limit.absolute = 1MB\n"
)

var faults = []fault{
	{name: "kill follower", queues: 1, run: func(s *scene) { s.crash(s.others(s.leader("q1"))[s.rng.IntN(2)]) }},
	{name: "kill leader", queues: 1, run: func(s *scene) { s.crash(s.leader("q1")) }},
	{name: "kill leaders", run: func(s *scene) {
		for round := range 6 {
			if round > 0 {
				s.recover()
			}
			i := s.leader(s.queues[s.rng.IntN(len(s.queues))])
			s.kill(i)
			s.progress(int64(s.rng.IntN(200)))
			s.heal()
			s.start(i)
		}
	}},
	{name: "kill all", run: func(s *scene) {
		for round := range 3 {
			if round > 0 {
				s.recover()
			}
			s.ill(0, 1, 2)
			s.say("kill all")
			for _, i := range s.rng.Perm(3) {
				s.nodes[i].signal(syscall.SIGKILL)
			}
			for _, n := range s.nodes {
				n.kill()
			}
			s.heal()
			for i := range s.nodes {
				s.start(i)
			}
		}
	}},
	{name: "kill all with a deep queue", run: func(s *scene) {
		s.pile(100_000)
		s.ill(0, 1, 2)
		for _, n := range s.nodes {
			n.signal(syscall.SIGKILL)
		}
		for i, n := range s.nodes {
			n.kill()
			defer s.start(i)
		}
		s.heal()
	}},
	{name: "power cut", power: true, run: func(s *scene) {
		for round := range 6 {
			if round > 0 {
				s.recover()
			}
			i := s.leader(s.queues[s.rng.IntN(len(s.queues))])
			s.cutPower(i)
			s.progress(int64(s.rng.IntN(200)))
			s.heal()
			s.restorePower(i)
		}
	}},
	{name: "power cut of all", power: true, run: func(s *scene) {
		s.pile(100_000)
		for range 6 {
			s.cutPower(0, 1, 2)
			s.heal()
			s.restorePower(s.rng.Perm(3)...)
			if s.rng.IntN(3) > 0 { // otherwise the next cut comes during the start
				s.recover()
			}
			s.hold(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
		}
	}},
	{name: "slow disk", syncs: true, run: func(s *scene) {
		for _, nodes := range [][]int{{s.leader("q1")}, s.others(s.leader("q1")), {0, 1, 2}} {
			s.slowDisks(50*time.Millisecond, nodes...)
			s.hold(5 * time.Second)
			s.progress(100)
			s.slowDisks(0, nodes...)
		}
		s.heal()
	}},
	{name: "hanging disk", queues: 1, syncs: true, run: func(s *scene) {
		i := s.leader("q1") // also the leader of the consensus group, which its node has founded
		s.ill(i)
		s.slowDisks(3*time.Second, i)
		s.hold(10 * time.Second)
		s.progress(100)
		s.heal()
		s.slowDisks(0, i)
	}},
	{name: "slow link", run: func(s *scene) {
		far := hosts.Line{Delay: 50 * time.Millisecond}
		s.move(far, s.leader("q1"))
		s.hold(5 * time.Second)
		s.progress(100)
		s.move(far, 0, 1, 2)
		s.hold(5 * time.Second)
		s.progress(100)
		far.Rate = 400_000 // less than the clients need
		s.move(far, 0, 1, 2)
		s.hold(25 * time.Second)
		s.confirmed(100, s.crowd.publishers)
		s.heal()
		s.move(hosts.Line{}, 0, 1, 2)
	}},
	{name: "freeze leader", queues: 1, run: func(s *scene) { s.freeze(s.leader("q1")) }},
	{name: "freeze follower", queues: 1, run: func(s *scene) { s.freeze(s.others(s.leader("q1"))[s.rng.IntN(2)]) }},
	{name: "freeze all", run: func(s *scene) {
		s.ill(0, 1, 2)
		s.say("freeze all")
		for _, n := range s.nodes {
			n.signal(syscall.SIGSTOP)
		}
		s.hold(10 * time.Second)
		s.heal()
		for _, i := range s.rng.Perm(3) { // at slightly different times
			s.nodes[i].signal(syscall.SIGCONT)
			s.hold(time.Duration(s.rng.IntN(500)) * time.Millisecond)
		}
	}},
	{name: "partition", run: func(s *scene) {
		i := s.rng.IntN(3)
		s.isolate(i, s.around(i)...)
	}},
	{name: "partial partition", run: func(s *scene) {
		i := s.rng.IntN(3)
		a, b := s.others(i)[0], s.others(i)[1]
		s.ill(a, b) // one of them is cut off; the clients cannot know which
		s.cut(way{a, b}, way{b, a})
		s.hold(15 * time.Second)
		s.progress(100)
		s.someGetOn(a, b)
		s.heal()
		s.cut()
	}},
	{name: "one way out", run: func(s *scene) {
		i := s.rng.IntN(3)
		s.isolate(i, way{i, s.others(i)[0]}, way{i, s.others(i)[1]})
	}},
	{name: "one way in", run: func(s *scene) {
		i := s.rng.IntN(3)
		s.isolate(i, way{s.others(i)[0], i}, way{s.others(i)[1], i})
	}},
	{name: "flickering network", run: func(s *scene) {
		s.ill(0, 1, 2)
		for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
			var ways []way
			for from := range 3 {
				for to := range 3 {
					if from != to && s.rng.IntN(3) == 0 {
						ways = append(ways, way{from, to})
					}
				}
			}
			s.cut(ways...)
			s.hold(time.Duration(s.rng.IntN(4000)) * time.Millisecond)
			s.cut()
			s.hold(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
		}
		s.heal()
	}},
	{name: "all at once", run: (*scene).chaos},
	{name: "full disk", disks: []string{"", "200m"}, settings: []string{"", littleFree},
		run: func(s *scene) { s.fill(1) }},
	// node 0 leads the consensus group
	{name: "full disk of the founder", disks: []string{"200m"}, settings: []string{littleFree},
		run: func(s *scene) { s.fill(0) }},
	{name: "rolling restart", run: func(s *scene) {
		for i, n := range s.nodes {
			s.ill(i)
			s.say("stop node %d", i+1)
			s.must(n.stop())
			s.progress(50)
			s.heal()
			s.start(i)
			s.recover()
		}
	}},
	{name: "RAM nodes", settings: []string{"", ram, ram}, run: func(s *scene) {
		for _, i := range []int{1, 2, 0} {
			s.crash(i)
			s.recover()
		}
		for _, together := range [][]int{{1, 2}, {0, 1, 2}} { // then only the disk node has data
			s.ill(0, 1, 2)
			for _, i := range together {
				s.kill(i)
			}
			s.heal()
			for _, i := range together {
				s.start(i)
			}
			s.recover()
		}
	}},
	{name: "nodes come and go", run: func(s *scene) {
		h, err := s.addHost()
		s.must(err)
		n := newNode(s.t, h, 3, s.logs, s.settings)
		s.nodes = append(s.nodes, n)
		s.ill(3)
		s.heal()
		s.start(3)
		s.crowd.join(n, 3, s.queues)
		s.recover()
		s.forget(0) // node 3 takes its place
		s.start(0)
	}},
}

// chaos kills, freezes and cuts off random nodes, also before the fault before is over.
func (s *scene) chaos() {
	s.ill(0, 1, 2)
	for end := time.Now().Add(40 * time.Second); time.Now().Before(end); {
		i := s.rng.IntN(3)
		switch s.rng.IntN(5) {
		case 0, 1:
			s.kill(i)
			s.hold(time.Duration(s.rng.IntN(3000)) * time.Millisecond)
			s.start(i)
		case 2:
			s.say("freeze node %d", i+1)
			s.nodes[i].signal(syscall.SIGSTOP)
			s.hold(time.Duration(s.rng.IntN(6000)) * time.Millisecond)
			s.nodes[i].signal(syscall.SIGCONT)
		case 3:
			s.cut(way{i, s.rng.IntN(3)}, way{s.rng.IntN(3), i})
		case 4:
			s.cut()
		}
		s.hold(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
	}
	s.heal()
	s.cut()
}

// crash kills a node, and starts it when the others have gone on without it.
func (s *scene) crash(i int) {
	s.kill(i)
	s.progress(200)
	s.heal()
	s.start(i)
}

// forget kills a node, removes it from the cluster, and deletes its data.
func (s *scene) forget(i int) {
	s.kill(i)
	s.progress(200)
	wait.UntilNil(s.t, "the node is forgotten", func() error {
		return s.nodes[s.others(i)[0]].api("DELETE", "warren/nodes/"+s.nodes[i].name, nil)
	})
	s.heal()
	s.must(os.RemoveAll(s.nodes[i].dir))
}

// freeze stops a node for 20 seconds.
func (s *scene) freeze(i int) {
	s.ill(i)
	s.say("freeze node %d", i+1)
	s.nodes[i].signal(syscall.SIGSTOP)
	s.hold(20 * time.Second)
	s.heal()
	s.say("node %d goes on", i+1)
	s.nodes[i].signal(syscall.SIGCONT)
}

// cutPower switches machines off, all at the same moment: no connection is closed, and the data that their disks have
// not synced are lost.
func (s *scene) cutPower(nodes ...int) {
	s.ill(nodes...)
	s.say("cut the power of %v", nodes)
	for _, i := range nodes {
		s.nodes[i].signal(syscall.SIGSTOP)
	}
	for _, i := range nodes {
		s.must(s.net.Plug(s.net.Hosts[i], false))
		s.must(s.nodes[i].disk.Cut(s.nodes[i].cmd.Process))
	}
	for _, i := range nodes {
		s.nodes[i].kill()
	}
}

// restorePower starts machines and their nodes.
func (s *scene) restorePower(nodes ...int) {
	for _, i := range nodes {
		s.must(s.nodes[i].disk.Restore())
		s.must(s.net.Plug(s.net.Hosts[i], true))
		s.start(i)
	}
}

// slowDisks makes each sync on these nodes take d longer.
func (s *scene) slowDisks(d time.Duration, nodes ...int) {
	s.say("syncs take %v longer on %v", d, nodes)
	for _, i := range nodes {
		s.nodes[i].syncs.Slow(d)
	}
}

// move puts each of these nodes behind a line of its own.
func (s *scene) move(l hosts.Line, nodes ...int) {
	s.say("%v are behind %+v", nodes, l)
	for _, i := range nodes {
		if err := s.net.Slow(s.net.Hosts[i], l); err != nil {
			s.t.Skipf("needs root, and a kernel that lets the test slow down links: %v", err)
		}
	}
}

// isolate cuts a node off, so that it is a minority.
func (s *scene) isolate(i int, ways ...way) {
	s.ill(i)
	s.cut(ways...)
	s.progress(1)
	s.progress(100) // now the others serve all queues
	s.crowd.record.judge(i)
	s.hold(10 * time.Second)
	s.heal()
	s.cut()
}

// fill fills a node's disk for a while.
func (s *scene) fill(i int) {
	s.ill(i)
	s.mayRefuse = true
	ballast := filepath.Join(s.nodes[i].dir, "ballast")
	s.must(s.net.Hosts[i].Do(func() error { return fill(ballast) }))
	s.say("the disk of node %d is full", i+1)
	s.hold(10 * time.Second)
	s.progress(200)
	s.heal()
	s.must(s.net.Hosts[i].Do(func() error { return os.Remove(ballast) }))
}

// fill writes a file until the disk is full.
func fill(name string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	for size := 1 << 20; size > 0; {
		if _, err := f.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	return nil
}
