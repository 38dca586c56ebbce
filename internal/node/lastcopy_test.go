package node

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// awaitInSync waits until the queue "orders" is in sync on the given number of nodes, and returns its number.
func awaitInSync(t *testing.T, n *Node, copies int) uint64 {
	t.Helper()
	q := n.broker.VHosts()[0].LogsOf("orders")[0]
	wait.Until(t, fmt.Sprint(copies, " copies"), func() bool {
		return len(n.member.Load().Copies(q).InSync) == copies-1
	})
	return q
}

// loseOrders shortens a stopped node's log, so that its copy lacks the messages from a number on.
func loseOrders(t *testing.T, n *Node, number int) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "messages", "*.log"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(t, err)
		if at := bytes.LastIndex(data, fmt.Appendf(nil, "order number %d", number)); at >= 0 {
			must(t, os.Truncate(name, int64(at)))
		}
	}
}

// A node's copy has a damaged message that nobody has read yet. The only other copy is deleted after that message is
// repaired, whatever the reason for the deletion.
func TestDeletedCopyRepairsTheOther(t *testing.T) {
	t.Parallel()
	needsClusters(t)
	for name, remove := range map[string]func(t *testing.T, stays, goes *Node){
		"reset": func(t *testing.T, _, goes *Node) { must(t, goes.StopApp(), goes.Reset(t.Context(), false)) },
		"policy": func(t *testing.T, stays, goes *Node) {
			log := goes.store.Queue(awaitInSync(t, stays, 2))
			mirrorOn(t, stays, stays)
			wait.Until(t, "the copy is deleted", func() bool {
				n, _ := log.Count(1, math.MaxUint64)
				return n < 10
			})
		},
		"damage": func(t *testing.T, stays, goes *Node) {
			id := awaitInSync(t, stays, 2)
			must(t, goes.StopApp())
			loseOrders(t, goes, 7)
			must(t, goes.StartApp())
			wait.Until(t, "the copy is refilled", func() bool { return goes.incidents.Totals().RepairedMessages > 1 })
			// The repair is counted when the entries have arrived. The old numbers are settled only after a sync.
			wait.Until(t, "nothing is missing", func() bool { return goes.store.Queue(id).Missing() == nil })
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			nodes := several(t, 3)
			stays, goes := nodes[0], nodes[1]
			mirrorOn(t, stays, stays, goes)
			storeOrders(t, stays, nil)
			awaitInSync(t, stays, 2)
			alterOrder(t, stays, 3, false)
			remove(t, stays, goes)
			if r := verifyAll(t, stays, "/api/verify"); r.Damaged > 0 || r.Problems != nil {
				t.Errorf("after the deletion: %+v", r)
			}
			wantOrders(t, stays)
		})
	}
}

// New mirrors get a loss record in place of a message that no node can read.
func TestMirrorsFilledWithoutMessage(t *testing.T) {
	bubble.Run(t, testMirrorsFilledWithoutMessage)
}

func testMirrorsFilledWithoutMessage(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	storeOrders(t, nodes[0], nil)
	alterOrder(t, nodes[0], 3, false)
	mirrorOn(t, nodes[0], nodes...)
	awaitInSync(t, nodes[0], 3)
	must(t, nodes[0].StopApp())
	wait.Until(t, "the next leader reports the loss", func() bool {
		return operate(t, nodes[1], "GET", "/api/damage/%2F/orders?columns=lost") == `[{"lost":1}]`
	})
}

// eraseOrder zeroes the record of a message, with its header, in a stopped node's log.
func eraseOrder(t *testing.T, n *Node, number int) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "messages", "*.log"))
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		data, _ := io.ReadAll(io.LimitReader(f, 64<<10))
		if at := bytes.LastIndex(data, fmt.Appendf(nil, "order number %d", number)); at >= 0 {
			begin := bytes.LastIndex(data[:at], data[32:36]) // see docs/design/storage.md
			_, err = f.WriteAt(make([]byte, at+1-begin), int64(begin))
			must(t, err)
		}
	}
}

// Each copy has lost another message. A client gets all messages, and each once.
func TestDamagedCopiesRepairEachOther(t *testing.T) {
	t.Parallel()
	needsClusters(t)
	for _, kind := range []string{"quorum", "stream"} {
		bubble.Subtest(t, kind, func(t *testing.T) {
			nodes := several(t, 3)
			storeOrders(t, nodes[0], client.Table{"x-queue-type": kind})
			awaitInSync(t, nodes[0], 3)
			var all sync.WaitGroup
			for i, n := range nodes {
				must(t, n.StopApp())
				eraseOrder(t, n, 2+2*i)
			}
			errs := make([]error, len(nodes))
			for i, n := range nodes {
				all.Go(func() { errs[i] = n.StartApp() })
			}
			all.Wait()
			must(t, errs...)
			awaitInSync(t, nodes[0], 3)

			ch := dial(t, nodes[0])
			must(t, ch.Qos(100, 0, false))
			args := map[string]client.Table{"stream": {"x-stream-offset": "first"}}[kind]
			deliveries, err := ch.Consume("orders", "", false, false, false, false, args)
			must(t, err)
			got := map[string]bool{}
			for len(got) < 10 {
				select {
				case d := <-deliveries:
					if got[string(d.Body)] {
						t.Fatalf("%q comes twice", d.Body)
					}
					got[string(d.Body)] = true
				case <-time.After(time.Minute):
					t.Fatalf("the consumer gets only %v", got)
				}
			}
		})
	}
}

// A loss record that the leader finds at its start is counted once.
func TestLossIsReportedOnce(t *testing.T) { bubble.Run(t, testLossIsReportedOnce) }

func testLossIsReportedOnce(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	storeOrders(t, nodes[0], client.Table{"x-queue-type": "quorum"})
	awaitInSync(t, nodes[0], 3)
	for _, n := range nodes {
		alterOrder(t, n, 3, false)
	}
	verifyAll(t, nodes[0], "/api/verify")
	verifyAll(t, nodes[0], "/api/verify")
	must(t, nodes[0].StopApp())
	ch := dial(t, nodes[1])
	for range 9 {
		if _, ok, err := ch.Get("orders", true); !ok {
			t.Fatal("a message is missing:", err)
		}
	}
	_, _, err := ch.Get("orders", true)
	must(t, err)
	if lost := nodes[1].incidents.Totals().Lost + nodes[2].incidents.Totals().Lost; lost != 1 {
		t.Errorf("%d messages are reported as lost", lost)
	}
}

// A hidingCluster has three stopped nodes whose queue orders has some confirmed messages.
type hidingCluster struct {
	nodes  []*Node
	disks  []*storetest.BadBlockDisk
	bodies []string // "<0>" and so on
}

// crashWithOrders leaves the nodes' message logs as a crash would, just after the last of 30 confirms.
func crashWithOrders(t *testing.T) *hidingCluster {
	c := &hidingCluster{nodes: several(t, 3)}
	storeOrders(t, c.nodes[0], client.Table{"x-queue-type": "quorum"})
	awaitInSync(t, c.nodes[0], 3)
	ch := dial(t, c.nodes[0])
	_, err := ch.QueuePurge("orders", false)
	must(t, err, ch.Confirm(false))
	for i := range 30 {
		c.bodies = append(c.bodies, fmt.Sprintf("%-1000s", fmt.Sprintf("<%d>", i)))
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(c.bodies[i])}
		confirm, err := ch.PublishWithDeferredConfirm("", "orders", false, false, m)
		must(t, err)
		confirm.Wait()
	}
	synctest.Wait()
	crashed := t.TempDir()
	for _, n := range c.nodes {
		must(t, os.CopyFS(filepath.Join(crashed, n.Name()), os.DirFS(messagesOf(n))))
	}
	for _, n := range c.nodes {
		must(t, n.StopApp(), os.RemoveAll(messagesOf(n)), os.Rename(filepath.Join(crashed, n.Name()), messagesOf(n)))
		d := &storetest.BadBlockDisk{Disk: n.machine.Disk}
		n.machine.Disk, c.disks = d, append(c.disks, d)
	}
	return c
}

func messagesOf(n *Node) string { return filepath.Join(n.cfg.DataDir, "messages") }

// startHiding starts the first nodes, with a bad block at a message, and lets a minute pass.
func (c *hidingCluster) startHiding(t *testing.T, nodes int, body string) {
	var all sync.WaitGroup
	errs := make([]error, nodes)
	for i, n := range c.nodes[:nodes] {
		c.disks[i].Break(messagesOf(n), []byte(body))
		all.Go(func() { errs[i] = n.StartApp() })
	}
	all.Wait()
	must(t, errs...)
	time.Sleep(time.Minute)
}

func discardBadBlocks(t *testing.T, n *Node) {
	_, id, err := n.scrubber.Load().BadBlocks(t.Context())
	must(t, err, n.scrubber.Load().DiscardBadBlocks(t.Context(), id))
}

// Bad blocks hide the same entries on all nodes. The queue waits until any disk reads them again, or until the operator
// has given up all those blocks.
func TestEntriesHiddenOnAllNodes(t *testing.T) {
	t.Parallel()
	needsClusters(t)
	for _, mended := range []int{0, 1, 2, -1} {
		bubble.Subtest(t, fmt.Sprint("disk ", mended), func(t *testing.T) {
			c := crashWithOrders(t)
			c.startHiding(t, 3, "<15>")
			lost := func() bool {
				return slices.ContainsFunc(c.nodes, func(n *Node) bool {
					isLoss := func(e integrity.Entry) bool { return e.Queue == "orders" && e.PossiblyLost > 0 }
					return slices.ContainsFunc(n.incidents.Entries(), isLoss)
				})
			}
			if got := stoppedQueues(t, c.nodes[0]); lost() || got == "[]" {
				t.Fatalf("a loss is reported: %v; %s have stopped", lost(), got)
			}
			if mended >= 0 {
				c.disks[mended].Mend()
				holds(t, c.nodes[0], "orders", c.bodies...)
			} else {
				for _, n := range c.nodes {
					discardBadBlocks(t, n)
				}
				wait.Until(t, "the loss", lost)
			}
			wait.Until(t, "the queue goes on", func() bool { return stoppedQueues(t, c.nodes[0]) == "[]" })
		})
	}
}

// Two nodes cannot tell that their bad blocks hide the last messages. They wait for the third node all the same.
func TestEndsHiddenOnTwoNodes(t *testing.T) { bubble.Run(t, testEndsHiddenOnTwoNodes) }

func testEndsHiddenOnTwoNodes(t *testing.T) {
	needsClusters(t)
	c := crashWithOrders(t)
	c.startHiding(t, 2, "<29>")
	must(t, c.nodes[2].StartApp())
	holds(t, c.nodes[0], "orders", c.bodies...)
	discardBadBlocks(t, c.nodes[0])
	if got := c.nodes[0].incidents.Totals(); got.Losses == 0 {
		t.Errorf("no possible loss is reported: %+v", got)
	}
}

// No node can tell that its bad block hides the last messages, so the queue goes on without them. They reach the
// quarantine when a disk reads them again.
func TestEndsHiddenOnAllNodes(t *testing.T) { bubble.Run(t, testEndsHiddenOnAllNodes) }

func testEndsHiddenOnAllNodes(t *testing.T) {
	needsClusters(t)
	c := crashWithOrders(t)
	c.startHiding(t, 3, "<29>")
	c.disks[0].Mend()
	b := c.nodes[0].broker
	wait.Until(t, "the quarantine", func() bool { return len(b.Logs.Quarantined()) == 1 })
	operate(t, c.nodes[0], "POST", fmt.Sprint("/api/warren/quarantine/", b.Logs.Quarantined()[0].ID))
	holds(t, c.nodes[0], "orders", c.bodies...)
}
