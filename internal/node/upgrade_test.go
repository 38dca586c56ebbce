package node

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// The data folder of an earlier version is taken over with all definitions and messages.
//
// The folders in testdata are of commit 3958d6e, which was killed: a single node with a record for each definition, and
// a cluster of one with a snapshot and a log in bbolt. export.json has their durable definitions. The queue "orders"
// has the messages 0, 1 and 2, and the exchange "later" delays one.
func TestUpgrade(t *testing.T) {
	for _, tt := range []struct {
		name, folder string
		cluster      bool
	}{
		{"single node", "single", false},
		{"single node that founds a cluster", "single", true},
		{"member of a cluster", "member", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			old, err := zip.OpenReader("testdata/" + tt.folder + ".zip")
			must(t, err)
			defer old.Close()
			cfg := local(t.TempDir())
			cfg.NodeName = "warren@test"
			if tt.cluster {
				cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: "127.0.0.1:0",
					TLS: config.ClusterSecretTLS, Role: config.DiskNode, Size: 1}
			}
			must(t, os.CopyFS(cfg.DataDir, old))
			want, err := fs.ReadFile(old, "export.json")
			must(t, err)
			for range 2 {
				n, stop := begin(t, cfg)
				checkUpgraded(t, n, want)
				stop()
			}
			if _, err := os.Stat(filepath.Join(cfg.DataDir, consensus.FormerFolder)); err == nil {
				t.Error("the former log is still there")
			}
		})
	}
}

func checkUpgraded(t *testing.T, n *Node, export []byte) {
	t.Helper()
	var got, want map[string]any
	text, err := json.Marshal(n.broker.Export())
	must(t, err, json.Unmarshal(text, &got), json.Unmarshal(export, &want))
	for section := range want {
		if section != "global_parameters" && !reflect.DeepEqual(got[section], want[section]) { // a founder adds one
			t.Errorf("%s: %v\nwant %v", section, got[section], want[section])
		}
	}
	if _, ok := n.broker.GlobalParameter("g"); !ok {
		t.Error("a global parameter is lost")
	}
	ch := dial(t, n)
	for _, body := range []string{"0", "1", "2"} {
		if m, _, err := ch.Get("orders", false); err != nil || string(m.Body) != body {
			t.Errorf("orders has %q, %v; want %s", m.Body, err, body)
		}
	}
	// A new queue must not get the number, and so the messages, of an old one.
	if q, err := ch.QueueDeclare("new", true, false, false, false, nil); err != nil || q.Messages > 0 {
		t.Errorf("a new queue has %d messages, %v", q.Messages, err)
	}
	_, err = ch.QueueDelete("new", false, false, false)
	must(t, err)
	v, err := n.broker.VHost("/")
	must(t, err)
	if delayed, _ := v.Delayed("later"); delayed != 1 {
		t.Errorf("%d messages are delayed", delayed)
	}
}

// A start after kill -9 applies old changes again. A policy that was deleted since then must not drop messages.
func TestReplayLeavesMessagesAlone(t *testing.T) {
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
