package crash

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

const clusterTimeout = 4 * time.Minute // for operations that should take a second

// newCluster returns the nodes of one cluster, not started yet. more are settings for all of them.
func newCluster(t *testing.T, size int, more string) []*process {
	var addresses []string
	for range size {
		addresses = append(addresses, freeport.Addr())
	}
	slices.Sort(addresses) // the node with the first address founds the cluster
	settings := "warren.cluster_secret = a secret of tests only\n" + more
	for i, a := range addresses {
		settings += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i+1, a)
	}
	nodes := make([]*process, size)
	for i, a := range addresses {
		own := fmt.Sprintf("%swarren.cluster_listen = %s\nwarren.node_name = node%d@test\n", settings, a, i+1)
		nodes[i] = newProcess(t, t.TempDir(), own)
	}
	return nodes
}

// startAll starts nodes at the same time, and returns when all of them accept clients.
func startAll(nodes []*process) {
	for _, n := range nodes {
		n.exec()
	}
	for _, n := range nodes {
		n.await()
	}
}

// TestCluster starts three nodes, which form a cluster and serve one mirrored queue. The leader of the queue is killed
// while clients of the other two nodes publish and consume: they continue, no confirmed message is lost, and no message
// is delivered twice without the redelivered flag. The node is started again, and the same is repeated with the next
// leader, and with the one after that, which is stopped in an orderly way.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, "default_policies.operator.all.classic_queues.ha_mode = all\n")
	startAll(nodes)
	if _, err := nodes[0].channel(nodes[0].dial()).QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes { // at the same time, on all of them
		c := n.dial()
		if _, err := n.channel(c).QueueDeclarePassive("q", true, false, false, false, nil); err != nil {
			t.Fatalf("%s does not know the queue: %v", n.addr, err)
		}
		c.Close()
	}
	for round, end := range []func(*process){(*process).kill, (*process).kill, (*process).stop} {
		leader := leaderOf(t, nodes, "q")
		r := newRecord()
		for i, n := range nodes {
			if i != leader {
				r.publish(n, fmt.Sprint(round, "-", i))
				r.consume(n)
			}
		}
		wait.UntilNil(t, "before the leader is gone", r.confirmedAtLeast(1000))
		end(nodes[leader])
		wait.UntilNil(t, "after the leader is gone", r.confirmedAtLeast(1000))
		r.stop(t)
		nodes[leader].start()
	}
}

// leaderOf returns the index of the node that serves a queue, as soon as there is one.
func leaderOf(t *testing.T, nodes []*process, queue string) (leader int) {
	t.Helper()
	wait.UntilNil(t, "who serves queue "+queue, func() error {
		said, err := nodes[0].mqctl("list_queues", "name", "pid", "--no-table-headers")
		for leader = range nodes {
			if strings.Contains(said, fmt.Sprintf("%s\t<node%d@test.", queue, leader+1)) {
				return nil
			}
		}
		return fmt.Errorf("%v: %s", err, said)
	})
	return leader
}

// TestFounding starts a cluster from a node that was alone and two new ones: all definitions and messages of the first
// are then available on all nodes.
func TestFounding(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, "cluster_formation.target_cluster_size_hint = 3\n")
	// the node with the first address founds the cluster
	old := slices.MinFunc(nodes, func(a, b *process) int { return cmp.Compare(a.settings, b.settings) })
	settings := old.settings
	old.settings = ""
	old.start()
	c := old.dial()
	ch := old.channel(c)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	types := []string{"classic", "quorum"} // stored on one node; on all nodes from now on
	for _, name := range types {
		if _, err := ch.QueueDeclare(name, true, false, false, false, client.Table{"x-queue-type": name}); err != nil {
			t.Fatal(err)
		}
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte("m")}
		d, err := ch.PublishWithDeferredConfirm("", name, false, false, m)
		if err != nil || !d.Wait() {
			t.Fatalf("not confirmed: %v", err)
		}
	}
	later := newCalendar(t, nodes)
	later.declare(old)
	later.publish(old, time.Second, 0)
	c.Close()
	old.stop()
	old.settings = settings
	startAll(nodes)
	for _, n := range nodes {
		c := n.dial()
		for _, name := range types {
			args := client.Table{"x-queue-type": name}
			q, err := n.channel(c).QueueDeclarePassive(name, true, false, false, false, args)
			if err != nil || q.Messages != 1 {
				t.Errorf("%s: the %s queue has %d messages: %v", n.addr, name, q.Messages, err)
			}
		}
		c.Close()
	}
	later.await(nodes[1], true)
}

// A record is what the clients of a cluster have observed about a queue.
type record struct {
	to, from   string // the queues that they publish to and consume from; q unless changed
	stopping   chan struct{}
	publishers sync.WaitGroup
	consumers  sync.WaitGroup
	closers    []*client.Connection

	mu        sync.Mutex // guards the fields below
	confirmed map[string]bool
	since     int             // messages confirmed since the last check
	last      time.Time       // time of the newest confirm
	longest   time.Duration   // longest time between two confirms
	fresh     map[string]int  // number of deliveries without the redelivered flag
	came      map[string]bool // messages delivered at least once
	failed    []string
}

func newRecord() *record {
	return &record{
		to:        "q",
		from:      "q",
		stopping:  make(chan struct{}),
		confirmed: map[string]bool{},
		fresh:     map[string]int{},
		came:      map[string]bool{},
	}
}

const unconfirmed = 100 // maximum of unconfirmed messages of a publisher

// publish starts a client of n that publishes until stop. name is the client's.
func (r *record) publish(n *process, name string) {
	c := n.dial()
	r.closers = append(r.closers, c)
	ch := n.channel(c)
	if err := ch.Confirm(false); err != nil {
		n.t.Fatal(err)
	}
	window := make(chan string, unconfirmed)
	answers := ch.NotifyPublish(make(chan client.Confirmation, unconfirmed))
	r.publishers.Go(func() { // ends when all messages are confirmed, or the connection is closed
		for name := range window {
			a, ok := <-answers
			r.mu.Lock()
			if !ok {
				r.failed = append(r.failed, "the connection of a publisher was closed")
				r.mu.Unlock()
				return
			}
			if a.Ack {
				r.confirmed[name] = true
				r.since++
				now := time.Now()
				if !r.last.IsZero() {
					r.longest = max(r.longest, now.Sub(r.last))
				}
				r.last = now
			}
			r.mu.Unlock()
		}
	})
	r.publishers.Go(func() { // ends with stop
		defer close(window)
		for k := 0; ; k++ {
			id := fmt.Sprint(name, "-", k)
			select {
			case window <- id:
			case <-r.stopping:
				return
			}
			m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(id)}
			if err := ch.Publish("", r.to, false, false, m); err != nil {
				r.fail("publish: %v", err)
				return
			}
		}
	})
}

// consume starts a client of n that consumes until stop.
func (r *record) consume(n *process) {
	c := n.dial()
	r.closers = append(r.closers, c)
	ch := n.channel(c)
	if err := ch.Qos(50, 0, false); err != nil {
		n.t.Fatal(err)
	}
	messages, err := ch.Consume(r.from, "", false, false, false, false, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	r.consumers.Go(func() { // ends with the connection
		for m := range messages {
			r.mu.Lock()
			if !m.Redelivered {
				r.fresh[string(m.Body)]++
			}
			r.came[string(m.Body)] = true
			r.mu.Unlock()
			m.Ack(false)
		}
	})
}

func (r *record) fail(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed, fmt.Sprintf(format, args...))
}

// confirmedAtLeast returns a function that fails until n more messages are confirmed.
func (r *record) confirmedAtLeast(n int) func() error {
	r.mu.Lock()
	r.since = 0
	r.mu.Unlock()
	return func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.since < n {
			return fmt.Errorf("%d of %d messages are confirmed; %v", r.since, n, r.failed)
		}
		return nil
	}
}

// stop ends the publishers, waits until no message is missing, and checks the deliveries.
func (r *record) stop(t *testing.T) {
	t.Helper()
	close(r.stopping)
	r.publishers.Wait()
	wait.UntilNil(t, "what was confirmed", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		missing := 0
		for id := range r.confirmed {
			if !r.came[id] {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d messages are missing", missing, len(r.confirmed))
		}
		return nil
	})
	for _, c := range r.closers {
		c.Close()
	}
	r.consumers.Wait()
	t.Logf("%d messages were confirmed; the longest time without a confirm was %v",
		len(r.confirmed), r.longest.Round(time.Millisecond))
	for _, f := range r.failed {
		t.Error(f)
	}
	for id, n := range r.fresh {
		if n > 1 {
			t.Errorf("message %s came %d times as if it were new", id, n)
		}
	}
}
