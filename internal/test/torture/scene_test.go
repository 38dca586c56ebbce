package torture

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/wait"
)

// diskSize is the size of disks whose power can be cut. They use only the space that is written to.
const diskSize = 4 << 30

// A scene is a cluster with clients on all nodes.
type scene struct {
	t        *testing.T
	rng      *rand.Rand
	net      *hosts.Network
	settings string // of all nodes
	logs     string // folder
	nodes    []*node
	queues   []string
	crowd    *crowd
	fleet    *fleet

	mayRefuse bool // a disk has been full, so streams may have refused publishes

	began  time.Time
	healed time.Time
	whole  time.Duration // longest time from the end of a fault until the cluster has recovered
}

// newHosts returns a scene with three hosts and the settings of a cluster on them, but without nodes.
func newHosts(t *testing.T, name string, seed uint64) *scene {
	net, err := hosts.NewNetwork()
	if err != nil {
		t.Skipf("needs root, and apt-get install iproute2 nftables: %v", err)
	}
	s := &scene{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), net: net, logs: logFolder(t, name),
		crowd: newCrowd(*pace), began: time.Now(),
	}
	t.Cleanup(net.Close)
	t.Cleanup(s.close)
	for range 3 {
		_, err := s.addHost()
		s.must(err)
	}
	s.settings = "warren.cluster_secret = a secret of tests only\n"
	for i, h := range net.Hosts {
		s.settings += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s:25672\n", i+1, h.IP)
	}
	return s
}

// logFolder returns a folder for the nodes' logs. It outlasts the test with -logs, or if the test fails.
func logFolder(t *testing.T, name string) string {
	dir := filepath.Join(*logs, name)
	var err error
	if *logs == "" {
		dir, err = os.MkdirTemp("", "torture")
	} else {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the nodes' logs are in %s", dir)
		} else if *logs == "" {
			os.RemoveAll(dir)
		}
	})
	return dir
}

// newScene starts a cluster as the fault requires it, and its clients.
func newScene(t *testing.T, f *fault, seed uint64) *scene {
	s := newHosts(t, f.name, seed)
	s.settings += "default_policies.operator.all.classic_queues.ha_mode = all\n" + mqttSettings
	var err error
	for i, h := range s.net.Hosts {
		more := ""
		if i < len(f.settings) {
			more = f.settings[i]
		}
		n := newNode(t, h, i, s.logs, s.settings+more)
		s.nodes = append(s.nodes, n)
		if i < len(f.disks) && f.disks[i] != "" {
			s.must(h.Do(func() error { return syscall.Mount("tmpfs", n.dir, "tmpfs", 0, "size="+f.disks[i]) }))
		}
		if f.power {
			n.disk, err = h.NewDisk(filepath.Join(t.TempDir(), "disk"), n.dir, diskSize)
			if err != nil {
				t.Skipf("needs root, loop devices, and apt-get install e2fsprogs: %v", err)
			}
		}
		if f.syncs {
			n.syncs, err = h.Syncs()
			if err != nil {
				t.Skipf("needs root, and a kernel that lets the test delay syncs: %v", err)
			}
		}
		s.must(n.start())
	}
	t.Cleanup(s.explainFailure) // before the nodes are killed
	for i := range cmp.Or(f.queues, 3) {
		q := fmt.Sprint("q", i+1)
		args := client.Table{}
		if q == quorumQueue {
			args["x-queue-type"] = "quorum"
		}
		s.declare(i%len(s.nodes), q, args)
		s.queues = append(s.queues, q)
	}
	s.addStreams()
	for i, n := range s.nodes {
		s.crowd.join(n, i, s.queues)
	}
	s.addFleet()
	s.healed = time.Now()
	s.recover()
	s.whole = 0
	s.crowd.record.forgetGaps()
	return s
}

func (s *scene) addHost() (*hosts.Host, error) {
	number := len(s.net.Hosts) + 1
	return s.net.Add(fmt.Sprint("host", number), fmt.Sprint("10.77.0.", number))
}

// declare declares a durable queue at a node.
func (s *scene) declare(at int, queue string, args client.Table) {
	wait.UntilNil(s.t, queue+" is declared", func() error {
		err := errors.New("no connection")
		s.crowd.visit(s.nodes[at], func(ch *client.Channel) {
			_, err = ch.QueueDeclare(queue, true, false, false, false, args)
		})
		return err
	})
}

// explainFailure logs the view of each publisher and each node if the test has failed, and makes the nodes write the
// stacks of their goroutines to their logs. A rare failure may never come again.
func (s *scene) explainFailure() {
	if !s.t.Failed() {
		return
	}
	s.t.Logf("the publishers:\n%s", s.crowd.record.describe())
	for i, n := range s.nodes {
		list, err := s.places(i)
		s.t.Logf("node %d has the queues %+v, error %v", i+1, list, err)
		var findings any
		err = n.api("GET", "doctor", &findings)
		s.t.Logf("node %d finds %v, error %v", i+1, findings, err)
	}
	for _, n := range s.nodes {
		n.quit()
	}
}

// close ends the nodes before the clients, so that no client waits for an answer.
func (s *scene) close() {
	for _, n := range s.nodes {
		n.kill()
	}
	if !s.crowd.left() {
		s.crowd.leave()
	}
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// say logs an action with its time.
func (s *scene) say(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s %5.1f s: %s",
		time.Now().Format("15:04:05.000"), time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// progress returns when each client whose node has no fault has got confirms for this many more messages. It ignores
// the stream with a single copy, which may be on a node with a fault.
func (s *scene) progress(messages int64) {
	s.t.Helper()
	excused := func(p *publisher) bool { return s.crowd.record.isExcused(p.node) || p.queue == lonelyStream }
	s.confirmed(messages, slices.DeleteFunc(slices.Clone(s.crowd.publishers), excused))
}

func (s *scene) confirmed(messages int64, list []*publisher) {
	s.t.Helper()
	before := make([]int64, len(list))
	for i, p := range list {
		before[i] = p.confirmed.Load()
	}
	wait.UntilNil(s.t, "publishers get on", func() error {
		for i, p := range list {
			if n := p.confirmed.Load() - before[i]; n < messages {
				return fmt.Errorf("at node %d, %s: %d messages confirmed, of %d", p.node+1, p.queue, n, messages)
			}
		}
		return nil
	})
}

// someGetOn returns when all clients of one of these nodes have got confirms.
func (s *scene) someGetOn(nodes ...int) {
	s.t.Helper()
	before := map[*publisher]int64{}
	for _, p := range s.crowd.publishers {
		before[p] = p.confirmed.Load()
	}
	wait.UntilNil(s.t, "the clients of one node get on", func() error {
		for _, i := range nodes {
			stuck := func(p *publisher) bool {
				return p.node == i && p.queue != lonelyStream && p.confirmed.Load() == before[p]
			}
			if !slices.ContainsFunc(s.crowd.publishers, stuck) {
				return nil
			}
		}
		return errors.New("none does")
	})
}

// pile publishes this many messages to the queue without a consumer.
func (s *scene) pile(messages int64) {
	p := &publisher{crowd: s.crowd, queue: keptQueue, ahead: 50 * window}
	c, err := s.nodes[0].dial()
	s.must(err)
	ch, err := c.Channel()
	s.must(err)
	done := make(chan struct{})
	go func() { // ends with the connection
		defer close(done)
		p.publishEvery(ch, time.Microsecond)
	}()
	wait.UntilNil(s.t, "messages pile up", func() error {
		if n := p.confirmed.Load(); n < messages {
			return fmt.Errorf("%d are confirmed", n)
		}
		return nil
	})
	c.Close()
	<-done
	s.say("%d messages wait", p.confirmed.Load())
}

// hold waits while the fault lasts.
func (s *scene) hold(d time.Duration) { time.Sleep(d) }

// ill records that the clients of these nodes have to wait.
func (s *scene) ill(nodes ...int) {
	for _, i := range nodes {
		s.crowd.record.excuse(i, true)
	}
}

// heal records the end of the fault. The cluster has to recover by itself.
func (s *scene) heal() {
	s.crowd.record.clearCutOff()
	s.healed = time.Now()
}

// recover returns when the cluster has recovered: all clients get confirms, and all queues are on all nodes.
func (s *scene) recover() {
	s.t.Helper()
	s.confirmed(1, s.crowd.publishers)
	wait.UntilNil(s.t, "queues are on all nodes", s.synchronised)
	took := time.Since(s.healed)
	s.whole = max(s.whole, took)
	s.say("all is well %v after healing", took)
	for i := range s.nodes {
		s.crowd.record.excuse(i, false)
	}
}

// quorumQueue is a quorum queue; the others are mirrored by a policy.
const quorumQueue = "q2"

// A place is the location of a queue.
type place struct {
	Name     string
	Node     string
	InSync   []string `json:"synchronised_slave_nodes"`
	Online   []string // of a quorum queue or a stream, including the leader
	Messages int
}

// copies returns the number of nodes that have the queue.
func (p *place) copies() int { return max(len(p.InSync)+1, len(p.Online)) }

// holders returns the names of the nodes that have the queue in sync.
func (p *place) holders() []string {
	if p.Online != nil || p.Node == "" {
		return slices.Clone(p.Online)
	}
	return append([]string{p.Node}, p.InSync...)
}

func (s *scene) places(at int) (list []place, err error) {
	return list, s.nodes[at].api("GET", "queues/%2F?columns=name,node,synchronised_slave_nodes,online,messages", &list)
}

func (s *scene) synchronised() error {
	for i := range s.nodes {
		list, err := s.places(i)
		if err != nil {
			return err
		}
		if len(list) < len(s.queues)+len(streams) {
			return fmt.Errorf("node %d has %d queues", i+1, len(list))
		}
		for _, q := range list {
			if q.copies() < s.wanted(q.Name) {
				return fmt.Errorf("node %d says that %s is led by %q and on %v",
					i+1, q.Name, q.Node, append(q.InSync, q.Online...))
			}
		}
	}
	return nil
}

// wanted returns the number of nodes that should have a queue.
func (s *scene) wanted(queue string) int {
	if queue == quorumQueue {
		return 3
	}
	for _, st := range streams {
		if st.name == queue {
			return min(st.copies, len(s.nodes))
		}
	}
	return len(s.nodes)
}

// leader returns the node that serves a queue, according to the first node without a fault.
func (s *scene) leader(queue string) (leader int) {
	wait.UntilNil(s.t, "somebody serves "+queue, func() error {
		for i := range s.nodes {
			if s.crowd.record.isExcused(i) {
				continue
			}
			list, err := s.places(i)
			if err != nil {
				return err
			}
			for _, q := range list {
				leader = slices.IndexFunc(s.nodes, func(n *node) bool { return n.name == q.Node })
				if q.Name == queue && leader >= 0 {
					return nil
				}
			}
			return fmt.Errorf("node %d says: %v", i+1, list)
		}
		return errors.New("no node is well")
	})
	return leader
}

// others returns all nodes except i.
func (s *scene) others(i int) (list []int) {
	for k := range s.nodes {
		if k != i {
			list = append(list, k)
		}
	}
	return list
}

func (s *scene) kill(i int) {
	s.ill(i)
	s.say("kill node %d", i+1)
	s.nodes[i].kill()
}

func (s *scene) start(i int) {
	s.say("start node %d", i+1)
	s.must(s.nodes[i].start())
}

func (s *scene) cut(ways ...way) {
	s.say("cut %v", ways)
	s.must(s.net.Cut(s.between(ways)...))
}

func (s *scene) reset(ways ...way) {
	s.say("reset %v", ways)
	s.must(s.net.Reset(s.between(ways)...))
}

// around returns all ways from and to a node of three.
func (s *scene) around(i int) []way {
	a, b := s.others(i)[0], s.others(i)[1]
	return []way{{i, a}, {a, i}, {i, b}, {b, i}}
}

func (s *scene) between(ways []way) (list []hosts.Way) {
	for _, w := range ways {
		list = append(list, hosts.Way{From: s.net.Hosts[w.from], To: s.net.Hosts[w.to]})
	}
	return list
}

// A way is the direction from the host of one node to that of another.
type way struct{ from, to int }
