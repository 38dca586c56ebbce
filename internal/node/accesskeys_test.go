package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// addKey adds a key whose secret is its id in capitals.
func addKey(t *testing.T, n *Node, id string) {
	t.Helper()
	_, _, err := n.users.AddAccessKey("guest", "/", id, strings.ToUpper(id))
	must(t, err)
}

func hasKey(users *auth.Store, id string) bool {
	_, secret, _ := users.AccessKey(id)
	return string(secret) == strings.ToUpper(id)
}

// decrypts reports whether a node that has only the cluster's secret can use a key of n.
func decrypts(t *testing.T, n *Node, secret, id string) bool {
	cfg := local(t.TempDir())
	cfg.Cluster.Secret = secret
	users := auth.New(cfg)
	users.Keyring().Open(machine.OS.Disk, cfg)
	must(t, users.Restore(n.users.Entries()...))
	return hasKey(users, id)
}

func TestAccessKeyOutlivesSingleNode(t *testing.T) { bubble.Run(t, testAccessKeyOutlivesSingleNode) }

func testAccessKeyOutlivesSingleNode(t *testing.T) {
	cfg := local(t.TempDir())
	n, stop := begin(t, cfg)
	addKey(t, n, "key")
	stop()
	n, stop = begin(t, cfg)
	if !hasKey(n.users, "key") {
		t.Fatal("the key is lost in a restart")
	}
	stop()
	cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: "127.0.0.1:0",
		Role: config.DiskNode, Size: 1}
	n, _ = begin(t, cfg)
	if !hasKey(n.users, "key") || !decrypts(t, n, cfg.Cluster.Secret, "key") {
		t.Error("the founder or a further node cannot use the key")
	}
}

func TestAccessKeysFollowTheSecret(t *testing.T) { bubble.Run(t, testAccessKeysFollowTheSecret) }

func testAccessKeysFollowTheSecret(t *testing.T) {
	const old, next = "a secret of the tests alone", "the next secret of the tests"
	write := func(cfg *config.Config, secret, other string) string {
		text, file := "warren.cluster_secret = "+secret, filepath.Join(cfg.DataDir, "warren.conf")
		text += "\nwarren.data_dir = " + cfg.DataDir
		if other != "" {
			text += "\nwarren.cluster_other_secret = " + other
		}
		must(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	nodes := several(t, 3, func(cfg *config.Config) {
		c, _, err := config.Sources{Files: []string{write(cfg, old, "")}}.Load()
		must(t, err)
		c.NodeName, c.Cluster, c.Listeners = cfg.NodeName, cfg.Cluster, cfg.Listeners
		c.Management, c.Prometheus, c.Health = cfg.Management, cfg.Prometheus, cfg.Health
		*cfg = *c
	})
	ids := []string{"first"}
	addKey(t, nodes[0], "first")
	export := transfer.Export(nodes[0].broker)
	allWork := func() {
		t.Helper()
		for _, n := range nodes {
			for _, id := range ids {
				wait.Until(t, n.Name()+" can use the key "+id, func() bool { return hasKey(n.users, id) })
			}
		}
	}
	for _, step := range [][2]string{{old, next}, {next, old}, {next, ""}} {
		for i, n := range nodes {
			write(n.Settings(), step[0], step[1])
			must(t, n.Reload())
			ids = append(ids, fmt.Sprint("key", len(ids)))
			addKey(t, nodes[(i+1)%3], ids[len(ids)-1]) // mostly on a node that is a step behind
			allWork()
		}
	}
	for _, id := range ids {
		if decrypts(t, nodes[2], old, id) {
			t.Errorf("the former secret still decrypts the key %s", id)
		}
	}
	_, err := transfer.Import(nodes[1].broker, export, "", true)
	must(t, err, nodes[2].StopApp(), nodes[2].StartApp())
	allWork()
}
