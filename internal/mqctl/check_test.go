package mqctl

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	programs "github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// An operator checks the folder of a node that runs, of the killed node, and of the same node with a wrong byte.
func TestCheck(t *testing.T) {
	long.SkipIfShort(t)
	warren, dir, temp := programs.Warren.Path(t), t.TempDir(), t.TempDir()
	t.Setenv("PATH", filepath.Dir(warren))
	t.Setenv("TMPDIR", temp)
	env := map[string]string{"WARREN_DATA_DIR": dir}
	run := func(args string, status int, want ...string) {
		t.Helper()
		out, errs, got := mqctl(t, "mqctl", env, "", strings.Fields(args)...)
		for _, part := range append(want, "") {
			if got != status || !strings.Contains(out+errs, part) {
				t.Fatalf("%s ends with %d and prints\n%s%s\nwant %d and %q", args, got, out, errs, status, part)
			}
		}
	}
	run("check "+dir, exitUnavailable, "is not the data folder")

	broker := exec.CommandContext(t.Context(), warren, "--data", dir, "--listen", freeport.Addr())
	broker.Env = []string{"WARREN_HEALTH__PORT=none", "WARREN_MANAGEMENT__TCP__PORT=none",
		"WARREN_PROMETHEUS__TCP__PORT=none", "WARREN_STREAM__LISTENERS__TCP=none"}
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the broker", func() bool {
		_, _, status := mqctl(t, "mqctl", env, "", "declare", "queue", "name=orders", "durable=true")
		return status == 0
	})
	for _, body := range []string{"precious", "later"} { // the later record proves that the first was synced
		run(`publish routing_key=orders payload=`+body+` properties={"delivery_mode":2}`, 0)
	}
	run("check "+dir, exitUnavailable, "a node is running", "mqctl --data "+dir+" verify")
	broker.Process.Kill()
	broker.Wait()
	run("check "+dir, 0, "2 messages in 1 queue read", "All data is intact.")
	run("check --formatter json "+dir, 0, `"damaged":[]`, `"ok":true`)

	f, err := os.OpenFile(filepath.Join(dir, "messages", "00000001.log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, 64<<10))
	if _, err := f.WriteAt([]byte("P"), int64(bytes.Index(data, []byte("precious")))); err != nil {
		t.Fatal(err)
	}
	run("check "+dir, exitUnavailable, "messages/00000001.log: queue 'orders' in vhost '/': unreadable messages: 1")
	run("check --formatter json "+dir, exitUnavailable, `"ok":false`, `"queue":"orders"`, `"messages":1`)
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}
