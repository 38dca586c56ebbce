package node

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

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

// Bad blocks hide the same entries on all nodes from the starts after a crash. The queue waits until any disk reads
// them again, or until the operator has given up all those blocks.
func TestEntriesHiddenOnAllNodes(t *testing.T) {
	t.Parallel()
	needsClusters(t)
	for _, mended := range []int{0, 1, 2, -1} {
		bubble.Subtest(t, fmt.Sprint("disk ", mended), func(t *testing.T) {
			nodes := several(t, 3)
			storeOrders(t, nodes[0], client.Table{"x-queue-type": "quorum"})
			awaitInSync(t, nodes[0], 3)
			ch := dial(t, nodes[0])
			_, err := ch.QueuePurge("orders", false)
			must(t, err, ch.Confirm(false))
			var bodies []string
			for i := range 30 {
				bodies = append(bodies, fmt.Sprintf("%-1000s", fmt.Sprintf("<%d>", i)))
				m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(bodies[i])}
				c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, m)
				must(t, err)
				c.Wait()
			}
			time.Sleep(time.Minute) // the nodes write nothing more
			crashed := t.TempDir()
			for _, n := range nodes {
				must(t, os.CopyFS(filepath.Join(crashed, n.Name()), os.DirFS(filepath.Join(n.cfg.DataDir, "messages"))))
			}
			var disks []*storetest.BadBlockDisk
			for _, n := range nodes {
				dir := filepath.Join(n.cfg.DataDir, "messages")
				must(t, n.StopApp(), os.RemoveAll(dir), os.Rename(filepath.Join(crashed, n.Name()), dir))
				d := &storetest.BadBlockDisk{Disk: n.machine.Disk}
				d.Break(dir, []byte("<15>"))
				n.machine.Disk, disks = d, append(disks, d)
			}
			var all sync.WaitGroup
			errs := make([]error, len(nodes))
			for i, n := range nodes {
				all.Go(func() { errs[i] = n.StartApp() })
			}
			all.Wait()
			must(t, errs...)
			losses := func() (sum int) {
				for _, n := range nodes {
					sum += n.incidents.Totals().Losses
				}
				return sum
			}
			time.Sleep(time.Minute)
			if got := stoppedQueues(t, nodes[0]); losses() > 0 || got == "[]" {
				t.Fatalf("%d losses, and %s have stopped", losses(), got)
			}
			if mended >= 0 {
				disks[mended].Mend()
				wait.Until(t, "the repair", func() bool { return stoppedQueues(t, nodes[0]) == "[]" })
				holds(t, nodes[0], "orders", bodies...)
				return
			}
			for _, n := range nodes {
				_, id, err := n.scrubber.Load().BadBlocks(t.Context())
				must(t, err, n.scrubber.Load().DiscardBadBlocks(t.Context(), id))
			}
			wait.Until(t, "the loss", func() bool { return losses() > 0 && stoppedQueues(t, nodes[0]) == "[]" })
		})
	}
}
