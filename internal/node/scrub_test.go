package node

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/store/scrub"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

// storeOrders declares the queue orders, and stores ten messages in it.
func storeOrders(t *testing.T, n *Node, args client.Table) {
	t.Helper()
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	_, err := ch.QueueDeclare("orders", true, false, false, false, args)
	must(t, err)
	for i := range 10 {
		m := client.Publishing{DeliveryMode: client.Persistent, Body: fmt.Appendf(nil, "order number %d", i)}
		c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, m)
		must(t, err)
		if !c.Wait() {
			t.Fatal("not confirmed")
		}
	}
}

// wantOrders checks that the queue has the messages of storeOrders, and takes them.
func wantOrders(t *testing.T, n *Node) {
	t.Helper()
	ch := dial(t, n)
	for i := range 10 {
		if d, ok, err := ch.Get("orders", true); err != nil || !ok || string(d.Body) != fmt.Sprint("order number ", i) {
			t.Fatalf("message %d: got %q, %v, %v", i, d.Body, ok, err)
		}
	}
}

// alterOrder changes a byte of a message on a running node's disk. With valid, the record gets matching checksums.
func alterOrder(t *testing.T, n *Node, number int, valid bool) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "messages", "*.log"))
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue // a spare file that is gone
		}
		defer f.Close()
		data, _ := io.ReadAll(io.LimitReader(f, 64<<10))
		at := bytes.LastIndex(data, fmt.Appendf(nil, "order number %d", number))
		if at < 0 {
			continue
		}
		data[at] ^= 0x20
		le, table, salt := binary.LittleEndian, crc32.MakeTable(crc32.Castagnoli), data[32:40]
		begin := bytes.LastIndex(data[:at], salt[:4])
		if rec := data[begin:]; valid { // see docs/design/storage.md
			le.PutUint32(rec[12:], crc32.Checksum(rec[40:][:le.Uint32(rec[8:])], table))
			le.PutUint32(rec[4:], crc32.Update(le.Uint32(salt[4:]), table, rec[8:40]))
		}
		_, err = f.WriteAt(data[begin:at+1], int64(begin))
		must(t, err)
	}
}

// verifyAll asks n for a verification, and returns the sum of the nodes' results.
func verifyAll(t *testing.T, n *Node, path string) (sum scrub.Report) {
	t.Helper()
	for line := range strings.Lines(operate(t, n, "POST", path)) {
		var l struct {
			Done  bool
			Error string
			scrub.Report
		}
		must(t, json.Unmarshal([]byte(line), &l))
		if l.Error != "" {
			t.Fatal(line)
		} else if l.Done {
			sum.Compared += l.Compared
			sum.Damaged, sum.Repaired = sum.Damaged+l.Damaged, sum.Repaired+l.Repaired
			sum.Problems = append(sum.Problems, l.Problems...)
		}
	}
	return sum
}

func TestVerifyRepairsCopies(t *testing.T) { bubble.Run(t, testVerifyRepairsCopies) }

func testVerifyRepairsCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	nodes := several(t, 3)
	storeOrders(t, nodes[0], client.Table{"x-queue-type": "quorum"})
	m, q := nodes[0].member.Load(), nodes[0].broker.VHosts()[0].LogsOf("orders")[0]
	intact := func() {
		t.Helper()
		wait.Until(t, "three copies", func() bool {
			c := m.Copies(q)
			return len(c.InSync) == 2 && verifyAll(t, nodes[2], "/api/verify").Compared == 10
		})
		if r := verifyAll(t, nodes[1], "/api/verify/%2F/orders"); r.Damaged > 0 || r.Problems != nil {
			t.Fatalf("intact copies: %+v", r)
		}
	}
	intact()
	alterOrder(t, nodes[0], 3, false)
	alterOrder(t, nodes[1], 3, false)
	// The nodes verify at the same time. The leader repairs its copy when the mirror asks it for the message, so its
	// own pass may find nothing.
	if r := verifyAll(t, nodes[2], "/api/verify"); r.Damaged == 0 || r.Repaired != r.Damaged || r.Problems != nil {
		t.Fatalf("one readable copy: %+v", r)
	}
	intact()
	if got := nodes[1].incidents.Totals(); got.FoundMessages != 1 || got.RepairedMessages != 1 || got.Losses != 0 {
		t.Errorf("the mirror counts %+v", got)
	}
	wait.Until(t, "the leader's repair", func() bool { return nodes[0].incidents.Totals().RepairedMessages > 0 })
	wantOrders(t, nodes[0])
}

// Two copies share a wrong message with valid checksums. Nothing is outvoted: the queue stops until a copy is chosen.
func TestOperatorChoosesAmongDifferentCopies(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"quorum", "stream"} {
		bubble.Subtest(t, kind, func(t *testing.T) {
			nodes := several(t, 3)
			storeOrders(t, nodes[0], client.Table{"x-queue-type": kind})
			mirroredOrders(t, nodes[0])
			alterOrder(t, nodes[0], 4, true)
			alterOrder(t, nodes[1], 4, true)
			if r := verifyAll(t, nodes[0], "/api/verify"); len(r.Problems) != 1 || r.Repaired != 0 {
				t.Fatalf("the report is %+v", r)
			}
			chooseCopy(t, nodes[1], nodes[2])
			mirroredOrders(t, nodes[0])
			for _, n := range nodes[:2] {
				wait.Until(t, "the quarantine", func() bool { return len(n.broker.Logs.Quarantined()) == 1 })
			}
			wait.Until(t, "equal copies", func() bool {
				r := verifyAll(t, nodes[0], "/api/verify")
				return r.Problems == nil && r.Compared > 0 && stoppedQueues(t, nodes[1]) == "[]"
			})
			var bodies []string
			for i := range 10 {
				bodies = append(bodies, fmt.Sprint("order number ", i))
			}
			holds(t, nodes[0], "orders", bodies...)
		})
	}
}

func stoppedQueues(t *testing.T, n *Node) string {
	return operate(t, n, "GET", "/api/warren/stopped-queues?columns=name")
}

// chooseCopy waits until the queue orders has stopped, and asks n to go on with the copy of another node.
func chooseCopy(t *testing.T, n, of *Node) {
	t.Helper()
	wait.Until(t, "the stop", func() bool { return stoppedQueues(t, n) == `[{"name":"orders"}]` })
	operateWith(t, n, "PUT", "/api/warren/copies/%2F/orders", fmt.Sprintf(`{"node":%q}`, of.Name()))
}

// mirroredOrders waits until two mirrors of orders are in sync, and returns the queue's number.
func mirroredOrders(t *testing.T, n *Node) mirror.GroupID {
	t.Helper()
	log := n.broker.VHosts()[0].LogsOf("orders")[0]
	wait.Until(t, "three copies", func() bool { return len(n.member.Load().Copies(log).InSync) == 2 })
	return mirror.GroupID(log)
}

// A file that is deleted under a running node costs no message, even if the node stops before its next check.
func TestFilesDeletedWhileRunning(t *testing.T) { bubble.Run(t, testFilesDeletedWhileRunning) }

func testFilesDeletedWhileRunning(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	storeOrders(t, n, nil)
	must(t, os.RemoveAll(filepath.Join(cfg.DataDir, "messages")))
	stop()
	n, _ = begin(t, cfg)
	wantOrders(t, n)
	if got := n.incidents.Totals(); got.Losses != 0 || len(n.incidents.Entries()) == 0 {
		t.Errorf("the entries are %+v", n.incidents.Entries())
	}
}

func TestVerifyChecksDefinitions(t *testing.T) { bubble.Run(t, testVerifyChecksDefinitions) }

func testVerifyChecksDefinitions(t *testing.T) {
	cfg := settings(t)
	n, _ := begin(t, cfg)
	if r := verifyAll(t, n, "/api/verify"); r.Problems != nil {
		t.Fatalf("intact definitions: %+v", r)
	}
	dir := filepath.Join(cfg.DataDir, consensus.Folder)
	must(t, os.Rename(dir, dir+".away"))
	r := verifyAll(t, n, "/api/verify")
	must(t, os.Rename(dir+".away", dir)) // Badger cannot be closed without its folder
	if len(r.Problems) != 1 || r.Problems[0].Subject != scrub.Definitions || n.incidents.Totals().FoundFiles != 1 {
		t.Errorf("deleted definitions: %+v, %+v", r, n.incidents.Totals())
	}
}

// A single node reports missing messages once: a dismissed loss does not return with the next start.
func TestMissingMessages(t *testing.T) { bubble.Run(t, testMissingMessages) }

func testMissingMessages(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	storeOrders(t, n, nil)
	stop()
	names, _ := filepath.Glob(filepath.Join(cfg.DataDir, "messages", "*.log"))
	for _, name := range names {
		must(t, os.Remove(name))
	}
	n, stop = begin(t, cfg)
	if got := operate(t, n, "GET", "/api/damage/%2F/orders?columns=possibly_lost"); got != `[{"possibly_lost":10}]` {
		t.Errorf("the API says %s", got)
	}
	operate(t, n, "DELETE", "/api/damage")
	stop()
	n, _ = begin(t, cfg)
	if got := operate(t, n, "GET", "/api/damage"); got != "[]" {
		t.Errorf("after the dismissal and a restart the API says %s", got)
	}
}
