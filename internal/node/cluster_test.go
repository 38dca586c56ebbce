package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// A single node becomes the first of a cluster and keeps its data. So does a node that has to restart its application
// after a long absence, without its process ending.
func TestFirstOfCluster(t *testing.T) { bubble.Run(t, testFirstOfCluster) }

func testFirstOfCluster(t *testing.T) {
	cfg := local(t.TempDir())
	publish := func(n *Node, queue string) {
		t.Helper()
		ch := dial(t, n)
		defer ch.Close()
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		must(t, err, ch.Confirm(false))
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(queue)}
		d, err := ch.PublishWithDeferredConfirm("", queue, false, false, m)
		must(t, err)
		if !d.Wait() {
			t.Error("a message was refused")
		}
	}
	check := func(n *Node, queues ...string) {
		t.Helper()
		ch := dial(t, n)
		defer ch.Close()
		for _, q := range queues {
			if m, ok, err := ch.Get(q, false); err != nil || !ok || string(m.Body) != q {
				t.Fatalf("queue %s has %q, %v, %v", q, m.Body, ok, err)
			}
		}
	}
	n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
	must(t, err)
	publish(n, "alone")
	ch := dial(t, n)
	_, err = ch.QueueDeclare("priorities", true, false, false, false, client.Table{"x-max-priority": 9})
	must(t, err, ch.Confirm(false))
	for _, priority := range []uint8{5, 0, 9, 5} {
		m := client.Publishing{DeliveryMode: client.Persistent, Priority: priority}
		d, err := ch.PublishWithDeferredConfirm("", "priorities", false, false, m)
		must(t, err)
		if !d.Wait() {
			t.Error("a message with a priority was refused")
		}
	}
	ch.Close()
	n.Close()

	cfg.Cluster = config.Cluster{
		Secret: "a secret of the tests alone", Listen: "127.0.0.1:0", TLS: config.ClusterSecretTLS,
		Role: config.DiskNode, Size: 1,
	}
	n, err = Start(t.Context(), bubble.Machine(t), cfg, logging.New())
	must(t, err)
	defer n.Close()
	publish(n, "first")
	check(n, "alone", "first")
	ch = dial(t, n)
	for _, want := range []uint8{9, 5, 5, 0} {
		if m, ok, err := ch.Get("priorities", true); err != nil || !ok || m.Priority != want {
			t.Errorf("there is %v, a message with priority %d, %v; want %d", ok, m.Priority, err, want)
		}
	}
	ch.Close()

	m := n.member.Load()
	m.Stop(member.ErrOutdated)
	for late := time.After(5 * time.Minute); n.member.Load() == m || n.API() == nil; {
		select {
		case <-late:
			t.Fatal("the application does not start again")
		case <-time.After(time.Millisecond):
		}
	}
	check(n, "alone", "first")
}

// A node that cannot apply an agreed change ends, and says why.
func TestUnknownChangeEndsNode(t *testing.T) { bubble.Run(t, testUnknownChangeEndsNode) }

func testUnknownChangeEndsNode(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for two elections")
	}
	cfg := local(t.TempDir())
	cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: "127.0.0.1:0",
		Role: config.DiskNode, Size: 1}
	n, _ := begin(t, cfg)
	if _, err := n.member.Load().Propose([]byte("of a later version")); err == nil {
		t.Error("the change is applied")
	}
	<-n.Ended()
	if !errors.Is(n.Failure(), consensus.ErrCannotApply) {
		t.Errorf("the node ends with %v", n.Failure())
	}
}

// two starts a cluster of two nodes. changes are applied to the settings of each.
func two(t *testing.T, changes ...func(*config.Config)) []*Node {
	t.Helper()
	return several(t, 2, changes...)
}

// several is like two, for any number of nodes.
func several(t *testing.T, size int, changes ...func(*config.Config)) []*Node {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	seeds := make([]string, size)
	for i := range seeds {
		seeds[i] = freeport.Addr()
	}
	slices.Sort(seeds) // as discovery sorts them
	ctx, stop := context.WithCancel(t.Context())
	t.Cleanup(stop)
	nodes := make([]*Node, len(seeds))
	var all sync.WaitGroup
	for i := range nodes {
		cfg := local(t.TempDir())
		cfg.NodeName = fmt.Sprintf("%d@test", i)
		cfg.Cluster = config.Cluster{
			Secret: "a secret of the tests alone", Listen: seeds[i], TLS: config.ClusterSecretTLS,
			Role: config.DiskNode, Seeds: seeds, Size: size, RetryInterval: 20,
		}
		for _, change := range changes {
			change(cfg)
		}
		all.Go(func() {
			n, err := Start(ctx, bubble.Machine(t), cfg, logging.New())
			if err != nil {
				t.Error(err)
				stop() // the other nodes may wait for this node
				return
			}
			nodes[i] = n
		})
	}
	all.Wait()
	t.Cleanup(func() {
		for _, n := range nodes {
			if n != nil {
				all.Go(n.Close)
			}
		}
		all.Wait()
	})
	if t.Failed() {
		t.FailNow()
	}
	return nodes
}

// The first disk node founds the cluster, even if nodes of other kinds have lower addresses.
func TestFounderIsADiskNode(t *testing.T) { bubble.Run(t, testFounderIsADiskNode) }

func testFounderIsADiskNode(t *testing.T) {
	roles := map[string]string{"0@test": config.WitnessNode, "1@test": config.RAMNode}
	nodes := several(t, 4, func(cfg *config.Config) {
		cfg.Cluster.Role = cmp.Or(roles[cfg.NodeName], config.DiskNode)
	})
	for _, n := range nodes {
		if first := n.member.Load().Group.Registry()[0].Name; first != "2@test" {
			t.Errorf("%s is in a cluster that %s has founded", n.Name(), first)
		}
	}
}

// A node can leave its cluster even if it only then detects that it is outdated.
func TestOutdatedNodeLeaves(t *testing.T) { bubble.Run(t, testOutdatedNodeLeaves) }

func testOutdatedNodeLeaves(t *testing.T) {
	nodes := two(t)
	away := nodes[1]
	must(t, away.StopApp())
	left, found := make(chan struct{}), make(chan struct{})
	go func() { // ends when the node begins to leave, or has left
		defer close(found)
		for {
			if m := away.member.Load(); m != nil {
				m.Stop(member.ErrOutdated)
				return
			}
			select {
			case <-left:
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	err := away.Reset(t.Context(), false)
	close(left)
	<-found
	must(t, err)
	if all := nodes[0].member.Load().Group.Registry(); len(all) != 1 {
		t.Errorf("the cluster has %d nodes", len(all))
	}
}

// A recovery that follows its report at once must know that the application will start again, and wait for it.
func TestPauseBeforeResumption(t *testing.T) {
	t.Parallel()
	nodes := two(t)
	n := nodes[0]
	nodes[1].Close()
	_, resume, err := n.pause(t.Context())
	for ; err != nil; _, resume, err = n.pause(t.Context()) { // until the lease has ended
	}
	n.listenMu.Lock() // holds resumeApp back
	var first sync.WaitGroup
	first.Go(resume)
	ran, resume, err := n.pause(t.Context())
	n.listenMu.Unlock()
	first.Wait()
	must(t, err)
	resume()
	if !ran {
		t.Error("the application counts as stopped by its operator")
	}
}

// A local queue that is never empty and a queue of another node share a channel's prefetch: both make progress.
func TestSharedPrefetchAcrossNodes(t *testing.T) { bubble.Run(t, testSharedPrefetchAcrossNodes) }

func testSharedPrefetchAcrossNodes(t *testing.T) {
	nodes := two(t)
	const each, most = 100, 1500
	for _, prefetch := range []int{1, 5} {
		ch := dial(t, nodes[0])
		must(t, ch.Qos(prefetch, 0, true))
		all := make(chan client.Delivery)
		var publishers [2]*client.Channel
		var consumers sync.WaitGroup
		for i, n := range nodes {
			name := fmt.Sprintf("%d of %d", i, prefetch)
			p := dial(t, n) // whose node leads the queue
			publishers[i] = p
			_, err := p.QueueDeclare(name, false, false, false, false, nil)
			must(t, err)
			for range each {
				must(t, p.Publish("", name, false, false, client.Publishing{}))
			}
			deliveries, err := ch.Consume(name, name, false, false, false, false, nil)
			must(t, err)
			consumers.Go(func() { // ends with the channel
				for d := range deliveries {
					all <- d
				}
			})
		}
		for local, remote := 0, 0; remote < each; {
			d := <-all
			if d.ConsumerTag == fmt.Sprintf("0 of %d", prefetch) {
				local++
				must(t, publishers[0].Publish("", d.ConsumerTag, false, false, client.Publishing{}))
			} else {
				remote++
			}
			if local > most {
				t.Fatalf("prefetch %d: %d deliveries from this node's queue, and %d from the other's",
					prefetch, local, remote)
			}
			must(t, d.Ack(false))
		}
		go func() { // ends when the consumers have
			ch.Close()
			consumers.Wait()
			close(all)
		}()
		for range all {
		}
	}
}

// A client of one node can send a direct reply to a channel of another node, and can check whether that still waits.
func TestDirectReplyToAnotherNode(t *testing.T) { bubble.Run(t, testDirectReplyToAnotherNode) }

func testDirectReplyToAnotherNode(t *testing.T) {
	nodes := two(t)
	asker, server := dial(t, nodes[0]), dial(t, nodes[1])
	q, err := asker.QueueDeclare("questions", false, false, false, false, nil)
	must(t, err)
	replies, err := asker.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	must(t, err)
	questions, err := server.Consume(q.Name, "", true, false, false, false, nil)
	must(t, err, asker.Publish("", q.Name, false, false, client.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
	name := (<-questions).ReplyTo
	answer := bytes.Repeat([]byte("answer"), 5000) // which is not copied on its way
	late, tick := time.After(5*time.Minute), time.NewTicker(100*time.Millisecond)
	defer tick.Stop()
	for key, headers := range map[string]client.Table{name: nil, "nobody": {"CC": []any{name}}} {
		sent := client.Publishing{Body: answer, Headers: headers, Type: key}
		for answered := false; !answered; { // a reply may be lost with a link between nodes
			must(t, server.Publish("", key, false, false, sent))
			select {
			case a := <-replies:
				answered = a.Type == key
				if !bytes.Equal(a.Body, answer) || a.RoutingKey != name {
					t.Errorf("got %d bytes for %s", len(a.Body), a.RoutingKey)
				}
			case <-tick.C:
			case <-late:
				t.Fatal("no answer comes")
			}
		}
	}
	passive := func() error {
		ch := dial(t, nodes[1])
		defer ch.Close()
		_, err := ch.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	}
	for passive() != nil {
		select {
		case <-tick.C:
		case <-late:
			t.Fatal("a channel that waits for replies counts as gone")
		}
	}
	must(t, asker.Close())
	if passive() == nil {
		t.Error("a channel that is closed counts as waiting")
	}
}

// A member whose last change has declared a queue does not take its definitions for older than its store.
func TestRestartSkipsNoNumbers(t *testing.T) { bubble.Run(t, testRestartSkipsNoNumbers) }

func testRestartSkipsNoNumbers(t *testing.T) {
	nodes := two(t)
	before := declared(t, nodes[0], "before").Number()
	together(t, nodes, (*Node).StopApp)
	together(t, nodes, (*Node).StartApp)
	if after := declared(t, nodes[0], "after").Number(); after != before+1 {
		t.Errorf("queue %d follows queue %d", after, before)
	}
}
