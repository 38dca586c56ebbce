package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// awaitMirrors waits until all queues are synchronised on all nodes.
func awaitMirrors(t *testing.T, n *Node) {
	t.Helper()
	awaitReplicas(t, n, len(n.member.Load().Group.Registry()))
}

// awaitReplicas waits until all queues are synchronised on a number of nodes.
func awaitReplicas(t *testing.T, n *Node, nodes int) {
	t.Helper()
	m := n.member.Load()
	wait.Until(t, "the mirrors are synchronised", func() bool {
		for _, id := range m.Replicas.Groups() {
			if d := m.Group.Decision(id); d != nil && d.Replicated && (len(d.InSync) != nodes || d.Leader.Node == 0) {
				return false
			}
		}
		return true
	})
}

// The last node is a RAM node. A recovery keeps all that it has in memory and in its overflow files, also what was
// confirmed after the loss of the disk node. The node's disk has older copies, from its time as a disk node.
func TestRecoverRAMNode(t *testing.T) { bubble.Run(t, testRecoverRAMNode) }

func testRecoverRAMNode(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3, func(cfg *config.Config) { cfg.CacheBytes = 64 << 10 })
	disk, last, other := nodes[0], nodes[1], nodes[2]
	deposit(t, disk, "orders", asQuorum, "acknowledged", "a")
	deposit(t, disk, "events", asStream, "e1", "e2")
	deposit(t, disk, "audit", client.Table{"x-subscribe": "events", "x-stream-offset": "first"})
	for _, n := range nodes[1:] {
		must(t, n.StopApp(), n.SetNodeType(config.RAMNode), n.StartApp())
		awaitMirrors(t, disk)
	}
	c := newTxClient(t, dial(t, last), "")
	c.next("orders")
	c.prepare("orders", "t")
	must(t, c.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, asDelayed))
	c.send("ack", "later", "", false, client.Publishing{Headers: client.Table{"x-delay": 3_600_000}})
	awaitMirrors(t, last)

	disk.Close()
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("%4000d", i))
	}
	deposit(t, last, "orders", asQuorum, "b")
	deposit(t, last, "events", asStream, "e3")
	deposit(t, last, "unmirrored", nil, many...)
	other.Close()

	const want = "[{/ audit 0 synchronised} {/ events 3 synchronised} {/ later 1 synchronised} " +
		"{/ orders 2 synchronised} {/ unmirrored 100 synchronised}]"
	for range 2 { // a look changes nothing
		left, err := last.PreviewRecovery(t.Context())
		must(t, err)
		if fmt.Sprint(left.Queues) != want || !left.InMemory {
			t.Fatalf("the node has %v, want %s", left, want)
		}
	}
	_, err := last.Recover(t.Context(), "")
	must(t, err)
	wait.Until(t, "the node serves", func() bool { return last.API() != nil })
	if log := strings.Join(last.logs.Tail(200), "\n"); strings.Contains(log, "in-memory messages lost") {
		t.Errorf("the log says:\n%s", log)
	}
	holds(t, last, "unmirrored", many...)
	awaitQuarantined(t, last, 0)
	must(t, last.StopApp(), last.StartApp())
	holds(t, last, "unmirrored", many...)
	holds(t, last, "events", "e1", "e2", "e3")
	holds(t, last, "audit", "e1", "e2", "e3")
	awaitDelayed(t, last, "later", 1)
	c = newTxClient(t, dial(t, last), "")
	c.decide("t", "commit", "ack")
	c.has("orders", "a b t")
}

// A fillingDisk is the real file system, but refuses the writes that its function full chooses.
type fillingDisk struct {
	machine.Disk
	mu   sync.Mutex // guards full, and is held while it runs
	full func(data []byte) bool
}

// fillsAt refuses all writes of messages whose bodies have a text, after it has let some of them pass.
func (d *fillingDisk) fillsAt(text string, passing int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = func(data []byte) bool {
		if !bytes.Contains(data, []byte(text)) {
			return false
		}
		passing--
		return passing < 0
	}
}

func (d *fillingDisk) empty() { d.fillsAt("no message has this text", 0) }

func (d *fillingDisk) Open(name string) (machine.File, error) {
	f, err := d.Disk.Open(name)
	return fillingFile{f, d}, err
}

type fillingFile struct {
	machine.File
	disk *fillingDisk
}

func (f fillingFile) WriteAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	full := f.disk.full(p)
	f.disk.mu.Unlock()
	if full {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, off)
}

// recovers repeats the recovery until it succeeds: a message log tries a failed disk only once in a second.
func recovers(t *testing.T, n *Node) {
	t.Helper()
	wait.Until(t, "the recovery succeeds", func() bool {
		_, err := n.Recover(t.Context(), "")
		return err == nil
	})
}

// A RAM node stops after its disk was too full for a recovery. It still has all that its disk had before.
func TestFailedSaveKeepsOlderCopy(t *testing.T) {
	t.Parallel()
	for passing := range 2 {
		bubble.Subtest(t, fmt.Sprint(passing, " writes pass"), func(t *testing.T) {
			needsClusters(t)
			nodes := several(t, 3)
			last, disk := nodes[1], &fillingDisk{Disk: machine.OS.Disk}
			disk.empty()
			deposit(t, nodes[0], "orders", asQuorum)
			awaitMirrors(t, nodes[0])
			deposit(t, nodes[0], "orders", asQuorum, "old one", "old two")
			must(t, last.StopApp(), last.SetNodeType(config.RAMNode))
			last.machine.Disk = disk
			must(t, last.StartApp())
			awaitMirrors(t, last)
			deposit(t, last, "orders", asQuorum, "new one")
			nodes[0].Close()
			nodes[2].Close()

			disk.fillsAt("old two", passing)
			_, err := last.Recover(t.Context(), "")
			fails(t, err, "make room on its disk")
			must(t, last.StopApp(), last.SetNodeType(config.DiskNode))
			disk.empty()
			recovers(t, last)
			must(t, last.StartApp())
			if passing == 0 {
				quarantines(t, last)
				holds(t, last, "orders", "old one", "old two")
				return
			}
			quarantines(t, last, "queue orders 3")
			must(t, restore(t, last, "queue", ""))
			holds(t, last, "orders", "old one", "old two", "new one")
		})
	}
}

// A recovery of a RAM node fails at its last step, and is repeated. It saves the messages that have come in between,
// and does not write a queue again that has not changed.
func TestRepeatedSave(t *testing.T) { bubble.Run(t, testRepeatedSave) }

func testRepeatedSave(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	last, other, disk := nodes[0], nodes[1], &fillingDisk{Disk: machine.OS.Disk}
	disk.empty()
	must(t, last.StopApp(), last.SetNodeType(config.RAMNode))
	last.machine.Disk = disk
	must(t, last.StartApp())
	deposit(t, last, "idle", asQuorum, "idle one")
	deposit(t, last, "busy", asQuorum, "a")
	awaitReplicas(t, last, 2)
	failsAtTheEnd := func() {
		obstacle := filepath.Join(last.Settings().DataDir, folder.MembershipFile+".new")
		must(t, os.MkdirAll(filepath.Join(obstacle, "obstacle"), 0o700))
		_, err := last.Recover(t.Context(), "")
		fails(t, err, "write the node's membership")
		must(t, os.RemoveAll(obstacle))
	}
	must(t, other.StopApp())
	failsAtTheEnd()
	must(t, other.StartApp())
	awaitReplicas(t, last, 2)
	deposit(t, last, "busy", asQuorum, "b")
	other.Close()
	failsAtTheEnd()
	disk.fillsAt("idle one", 0)
	failsAtTheEnd()
	disk.empty()

	recovers(t, last)
	wait.Until(t, "the node serves", func() bool { return last.API() != nil })
	quarantines(t, last)
	holds(t, last, "idle", "idle one")
	holds(t, last, "busy", "a", "b")
}

// A copy without marks is saved in quarantine. A repeated save replaces it.
func TestRepeatedSaveWithoutMarks(t *testing.T) { bubble.Run(t, testRepeatedSaveWithoutMarks) }

func testRepeatedSaveWithoutMarks(t *testing.T) {
	n := start(t, settings(t))
	q := declared(t, n, "orders")
	s := q.NewSave()
	must(t, s.Unmirrored(once(recordsWith("a"))), s.Unmirrored(once(recordsWith("a", "b"))))
	quarantines(t, n, "queue orders 2")
	if !s.Complete() {
		t.Error("the save is not complete")
	}
	must(t, n.broker.Logs.DiscardQuarantined(n.broker.Logs.Quarantined()[0].ID))
	if s.Complete() {
		t.Error("the save is complete although its messages are discarded")
	}
}

// declared returns a new durable queue.
func declared(t *testing.T, n *Node, name string) *broker.Queue { return declaredWith(t, n, name, nil) }

func declaredWith(t *testing.T, n *Node, name string, args client.Table) *broker.Queue {
	deposit(t, n, name, args)
	v, err := n.broker.VHost("/")
	must(t, err)
	q, err := v.Queue(name, nil)
	must(t, err)
	return q
}

// recordsWith returns the records of messages with the given bodies.
func recordsWith(bodies ...string) []store.Message {
	var messages []*amqp.Message
	for _, body := range bodies {
		messages = append(messages, amqp.Compose("", "orders", &amqp.Properties{}, []byte(body)))
	}
	return recordsOf(messages...)
}

// once returns a function like the argument of broker.Broker.Quarantine.
func once(records []store.Message) func() ([]store.Message, error) {
	return func() (list []store.Message, _ error) {
		list, records = records, nil
		return list, nil
	}
}
