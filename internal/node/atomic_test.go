package node

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/commit"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// newSender returns a publisher of AMQP 1.0 in the vhost /.
func newSender(n *Node) *broker.Sender {
	v, _ := n.broker.VHost("/")
	s := broker.NewSender(broker.Access{VHost: v, User: n.broker.Users().Root("guest")}, connection.Tap{})
	s.Sections = true
	return s
}

// commitTo commits one message with the body to each of the queues. deliveryTime may be 0.
func commitTo(s *broker.Sender, body string, deliveryTime int64, queues ...string) error {
	p := &amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagHeaders | amqp.FlagSections, DeliveryMode: 2,
		Headers: amqp.Table{{Name: amqp.DeliveryTimeHeader, Value: deliveryTime}}}
	list := make([]broker.Publishing, len(queues))
	for i, q := range queues {
		list[i].Message = amqp.Compose("", q, p, []byte(body))
		defer list[i].Message.Release(1)
		if err := s.Route(&list[i]); err != nil {
			return err
		}
		list[i].Queues = slices.Clone(list[i].Queues)
	}
	return commit.Atomically(s, list, nil)
}

// drainUntilLast returns the bodies in a queue before the body "last".
func drainUntilLast(t *testing.T, n *Node, queue string) (bodies []string) {
	t.Helper()
	deliveries, err := dial(t, n).Consume(queue, "", true, false, false, false, nil)
	must(t, err)
	for d := range deliveries {
		if string(d.Body) == "last" {
			break
		}
		bodies = append(bodies, string(d.Body))
	}
	return bodies
}

// checkCommits checks that each commit to the queues left, right and left is complete and in order, or absent. The
// bodies are publisher/number.
func checkCommits(t *testing.T, n *Node, committed, refused []string) {
	t.Helper()
	must(t, commitTo(newSender(n), "last", 0, "left", "right"))
	left, right := drainUntilLast(t, n, "left"), drainUntilLast(t, n, "right")
	twice := slices.Sorted(slices.Values(slices.Concat(right, right)))
	if !slices.Equal(slices.Sorted(slices.Values(left)), twice) {
		t.Fatalf("the queues differ:\n%v\n%v", left, right)
	}
	last := map[string]int{}
	for _, body := range right {
		publisher, number, _ := strings.Cut(body, "/")
		i, _ := strconv.Atoi(number)
		if i <= last[publisher] || slices.Contains(refused, body) {
			t.Fatalf("%s is out of order, or was refused", body)
		}
		last[publisher] = i
	}
	for _, body := range committed {
		if !slices.Contains(right, body) {
			t.Fatalf("%s is lost", body)
		}
	}
}

// runCommits is like runNode. The node commits until it is killed, and prints the body of each commit afterwards.
const runCommits = "WARREN_TEST_COMMITS_DATA"

func beCommitter(dir string) {
	n, err := Start(context.Background(), machine.OS, local(dir), logging.New())
	for publisher := 0; err == nil && publisher < 8; publisher++ {
		go func() {
			for s, i := newSender(n), 1; ; i++ {
				body := fmt.Sprintf("%d.%d/%d", os.Getpid(), publisher, i)
				if err := commitTo(s, body, 0, "left", "right", "left"); err != nil {
					panic(err)
				}
				fmt.Println(body)
			}
		}()
	}
	if err != nil {
		panic(err)
	}
	select {}
}

func TestAtomicCommitsSurviveKills(t *testing.T) {
	t.Parallel()
	s := newRestartable(t)
	deposit(t, s.Node, "left", nil)
	deposit(t, s.Node, "right", nil)
	s.stop()
	var committed []string
	for round := range 4 {
		v, out := spawn(t, runCommits+"="+s.cfg.DataDir)
		for range 20 + 7*round {
			line, err := out.ReadString('\n')
			must(t, err)
			committed = append(committed, strings.TrimSpace(line))
		}
		v.kill()
	}
	s.restart()
	checkCommits(t, s.Node, committed, nil)
}

// The first leader of the transactions stops, while clients of another node commit.
func TestAtomicCommitsThroughFailover(t *testing.T) {
	bubble.Run(t, testAtomicCommitsThroughFailover)
}

func testAtomicCommitsThroughFailover(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	quorum := client.Table{"x-queue-type": "quorum"}
	deposit(t, nodes[0], "left", quorum)
	deposit(t, nodes[1], "right", quorum)
	must(t, commitTo(newSender(nodes[0]), "first/1", 0, "left", "right", "left"))
	leader := slices.IndexFunc(nodes, func(n *Node) bool {
		v, _ := n.broker.VHost("/")
		return v.TransactionStats().Committed > 0
	})
	survivor := nodes[(max(leader, 0)+2)%3]

	var mu sync.Mutex // guards committed and refused
	var committed, refused []string
	var count atomic.Int64
	var stop atomic.Bool
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer stop.Store(true)
	for publisher := range 8 {
		publishers.Go(func() {
			for s, i := newSender(survivor), 1; !stop.Load(); i++ {
				body := fmt.Sprintf("%d/%d", publisher, i)
				err := commitTo(s, body, 0, "left", "right", "left")
				mu.Lock()
				if err == nil {
					committed = append(committed, body)
					count.Add(1)
				} else if _, known := err.(*amqp.Error); known {
					refused = append(refused, body)
				} else {
					t.Errorf("%s: %v", body, err)
				}
				mu.Unlock()
			}
		})
	}
	wait.Until(t, "commits before the stop", func() bool { return count.Load() > 40 })
	nodes[max(leader, 0)].Close()
	before := count.Load()
	wait.Until(t, "commits after the stop", func() bool { return count.Load() > before+40 })
	stop.Store(true)
	publishers.Wait()
	checkCommits(t, survivor, committed, refused)
}

// Scheduled messages survive a restart, and a backup restores them with their hidden exchange.
func TestScheduledMessagesLast(t *testing.T) { bubble.Run(t, testScheduledMessagesLast) }

func testScheduledMessagesLast(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "q", nil)
	now := time.Now().UnixMilli()
	must(t, commitTo(newSender(s.Node), "later", now+3600_000, "q", "q"))
	must(t, commitTo(newSender(s.Node), "soon", now+300, "q"))
	s.restart()
	holds(t, s.Node, "q", "soon")
	awaitTwo := func(n *Node) {
		wait.Until(t, "two messages wait", func() bool {
			return strings.Contains(operate(t, n, "GET", "/api/exchanges/%2F/amq.scheduled"), `"messages_delayed":2`)
		})
	}
	awaitTwo(s.Node)
	if text := operate(t, s.Node, "GET", "/api/definitions"); strings.Contains(text, broker.Scheduled) {
		t.Errorf("the definitions are %s", text)
	}
	repository, err := backup.Open(t.TempDir(), nil)
	must(t, err)
	manifest, err := repository.Create(t.Context(), operator(t, s.Node), backup.CreateOptions{Wait: time.Minute})
	must(t, err)
	other := newRestartable(t)
	_, err = repository.Restore(t.Context(), operator(t, other.Node), manifest, backup.RestoreOptions{})
	must(t, err)
	awaitTwo(other.Node)
}
