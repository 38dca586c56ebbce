package node

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// flipByte flips the byte after the first occurrence of text in n's message log.
func flipByte(t *testing.T, n *Node, text string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "messages", "*.log"))
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue // a spare file that is gone
		}
		defer f.Close()
		data, _ := io.ReadAll(io.LimitReader(f, 1<<20))
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			at += len(text)
			_, err = f.WriteAt([]byte{^data[at]}, int64(at))
			must(t, err)
			return
		}
	}
	t.Fatalf("the log of %s lacks %q", n.Name(), text)
}

// Each node writes the body of a fanout once, whichever nodes lead the queues. A damaged body is repaired from another
// node, and all queues deliver the bodies.
func TestFanoutSharesBodies(t *testing.T) { bubble.Run(t, testFanoutSharesBodies) }

func testFanoutSharesBodies(t *testing.T) {
	const queues = 6
	nodes := several(t, 3)
	for i := range queues {
		ch, name := dial(t, nodes[i%3]), fmt.Sprint("q", i)
		_, err := ch.QueueDeclare(name, true, false, false, false, client.Table{"x-queue-type": "quorum"})
		must(t, err)
		must(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
		q := nodes[i%3].broker.VHosts()[0].LogsOf(name)[0]
		wait.Until(t, "three copies", func() bool { return len(nodes[i%3].member.Load().Copies(q).InSync) == 2 })
	}
	ch := dial(t, nodes[0])
	must(t, ch.Confirm(false))
	var bodies [][]byte
	payload := 0
	for i, size := range []int{amqp.SharedBodyMin, 40 << 10, 2 * amqp.LargeBody, 5 << 20} {
		body := append(fmt.Appendf(nil, "<body %d>", i), bytes.Repeat([]byte{byte(i)}, size)...)
		c, err := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, client.Publishing{Body: body})
		must(t, err)
		if !c.Wait() {
			t.Fatal("not confirmed")
		}
		bodies, payload = append(bodies, body), payload+len(body)
	}
	for _, n := range nodes {
		// A body is written again if its messages arrive seconds apart, as they may on a busy machine.
		if got := n.store.Stats().WrittenBytes; got > uint64(payload*queues/2) {
			t.Errorf("%s has written %d bytes for bodies of %d", n.Name(), got, payload)
		}
	}

	flipByte(t, nodes[1], "<body 1>")
	if r := verifyAll(t, nodes[2], "/api/verify"); r.Damaged == 0 || r.Repaired != r.Damaged || r.Problems != nil {
		t.Errorf("with a damaged body: %+v", r)
	}
	if r := verifyAll(t, nodes[2], "/api/verify"); r.Damaged > 0 || r.Problems != nil {
		t.Errorf("after the repair: %+v", r)
	}

	ch = dial(t, nodes[2])
	for i := range queues {
		for k, body := range bodies {
			if d, ok, err := ch.Get(fmt.Sprint("q", i), true); err != nil || !ok || !bytes.Equal(d.Body, body) {
				t.Fatalf("message %d of queue %d: got %d bytes, %v, %v", k, i, len(d.Body), ok, err)
			}
		}
	}
}
