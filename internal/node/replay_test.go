package node

import (
	"os"
	"path/filepath"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// A start after kill -9 applies old changes again. A policy that was deleted since then must not drop messages.
func TestReplayLeavesMessagesAlone(t *testing.T) { bubble.Run(t, testReplayLeavesMessagesAlone) }

func testReplayLeavesMessagesAlone(t *testing.T) {
	n, _ := begin(t, local(t.TempDir()))
	ch := dial(t, n)
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err, ch.Confirm(false))
	v, err := n.broker.VHost("/")
	must(t, err, v.SetPolicy(policy.Policy{Name: "p", Definition: map[string]any{"max-length": int64(1)}}, false))
	_, err = v.DeletePolicy("p", false)
	must(t, err)
	for range 3 {
		m := client.Publishing{DeliveryMode: client.Persistent}
		d, err := ch.PublishWithDeferredConfirm("", "q", false, false, m)
		must(t, err)
		d.Wait()
	}
	killed := local(t.TempDir())
	for _, part := range []string{consensus.Folder, "messages"} {
		must(t, os.CopyFS(filepath.Join(killed.DataDir, part), os.DirFS(filepath.Join(n.cfg.DataDir, part))))
	}
	n, _ = begin(t, killed)
	if q, err := dial(t, n).QueueDeclarePassive("q", true, false, false, false, nil); err != nil || q.Messages != 3 {
		t.Errorf("%d of 3 messages are left, %v", q.Messages, err)
	}
}
