package mqctl

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// keyNode starts a node with its data in dir, which logs everything to dir/log. run runs a command line as guest, with
// some standard input, and checks the exit status and a part of the output.
func keyNode(t *testing.T, dir string) (n *node.Node, run func(line, in string, status int, want string) string) {
	cfg, logs := config.Default(), logging.New()
	cfg.DataDir, cfg.Listeners = dir, []config.Listener{{Name: "test", Addr: "127.0.0.1:0"}}
	cfg.Management.IP, cfg.Management.Port, cfg.Prometheus.Port, cfg.Health.Port = "127.0.0.1", "0", "", ""
	file, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	logs.WriteTo(file, logging.Plain, slog.LevelDebug)
	n, err = node.Start(t.Context(), machine.OS, cfg, logs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n, func(line, in string, status int, want string) string {
		t.Helper()
		args := append(strings.Fields(line), "--url", "http://"+n.ManagementAddr().String())
		if !strings.Contains(line, "--username") {
			args = append(args, "--username=guest", "--password=guest")
		}
		out, errs, got := mqctl(t, "mqctl", nil, in, args...)
		if got != status || !strings.Contains(out+errs, want) {
			t.Errorf("%s ends with %d and prints\n%s%s\nwant %d and %q", line, got, out, errs, status, want)
		}
		return out
	}
}

func TestSecretsOfKeysStayEncrypted(t *testing.T) {
	dir := t.TempDir()
	n, run := keyNode(t, dir)
	var generated struct{ Secret string }
	if err := json.Unmarshal([]byte(run("key add guest --formatter json", "", 0, "")), &generated); err != nil {
		t.Fatal(err)
	}
	run("key add guest --id rocket --secret -", "rocket-secret\n", 0, "rocket")
	run("key add nobody --secret rocket-secret", "", exitUnavailable, "does not exist")
	run("add_user ann ann", "", 0, "")
	run("set_user_tags ann monitoring policymaker", "", 0, "")
	for _, verb := range []string{"list", "add ann", "delete rocket --yes"} {
		run("key "+verb+" --username=ann --password=ann", "", exitNoPerm, "")
	}
	run("export_definitions "+filepath.Join(dir, "export"), "", 0, "")
	run("backup "+filepath.Join(dir, "backup"), "", 0, "")
	n.Close()

	withID := ""
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		for _, secret := range []string{generated.Secret, "rocket-secret"} {
			encoded := base64.RawStdEncoding.EncodeToString([]byte(secret))
			if bytes.Contains(data, []byte(secret)) || bytes.Contains(data, []byte(encoded)) {
				t.Errorf("%s has the secret %q", path, secret)
			}
		}
		if bytes.Contains(data, []byte("rocket")) {
			withID += strings.TrimPrefix(path, dir) + " "
		}
		return err
	})
	if err != nil || !strings.Contains(withID, "/log ") || !strings.Contains(withID, "/export ") ||
		strings.Count(withID, " ") < 3 {
		t.Errorf("the search ends with %v, and has seen the id only in %s", err, withID)
	}
}

func TestRestoreOfKeys(t *testing.T) {
	dir, twin, backup := t.TempDir(), t.TempDir(), t.TempDir()
	_, run := keyNode(t, dir)
	run("key add guest --id rocket", "", 0, "not shown again")
	run("backup "+backup, "", 0, "")
	run("restore "+backup+" -p / --to-vhost copy", "", 0, "")
	run("key list", "", 0, "rocket\tguest\t/\ttrue")

	key, err := os.ReadFile(filepath.Join(dir, "session.key"))
	if err != nil || os.WriteFile(filepath.Join(twin, "session.key"), key, 0o600) != nil {
		t.Fatal("the key is not copied", err)
	}
	_, run = keyNode(t, twin)
	run("restore "+backup, "", 0, "")
	run("key list", "", 0, "rocket\tguest\t/\ttrue")

	_, run = keyNode(t, t.TempDir())
	run("restore "+backup, "", 0, "")
	run("key list", "", 0, "rocket\tguest\t/\tfalse")
	run("doctor", "", 1, "mqctl key add --secret - --vhost / --id rocket -- guest")
	run("add_user ann ann", "", 0, "")
	run("set_user_tags ann monitoring", "", 0, "")
	run("doctor --username=ann --password=ann", "", 0, "")
	run("key add --secret - --vhost / --id rocket guest", "again", 0, "")
	run("restore "+backup, "", 0, "")
	run("key list", "", 0, "rocket\tguest\t/\ttrue")
}
