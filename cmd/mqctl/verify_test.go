package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An operator verifies a node, finds an unreadable message, and dismisses its loss when the queue has given it up.
func TestVerify(t *testing.T) {
	dir := startNode(t).Settings().DataDir
	run := func(args string, status int, want ...string) {
		t.Helper()
		out, errs, got := mqctl(t, "mqctl", map[string]string{"WARREN_DATA_DIR": dir}, "", strings.Fields(args)...)
		for _, part := range append(want, "") {
			if got != status || !strings.Contains(out+errs, part) {
				t.Fatalf("%s ends with %d and prints\n%s%s\nwant %d and %q", args, got, out, errs, status, part)
			}
		}
	}
	run("declare queue name=orders durable=true", 0)
	run(`publish routing_key=orders payload=precious properties={"delivery_mode":2}`, 0)
	run("stop_app", 0)
	run("start_app", 0)
	run("verify", 0, "rabbit@localhost: 1 message read", "All copies are intact.")
	run("verify nothing", exitData, "no queue 'nothing'")

	run("stop_app", 0)
	names, _ := filepath.Glob(filepath.Join(dir, "messages", "*.log"))
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		data, _ := io.ReadAll(io.LimitReader(f, 64<<10))
		if at := bytes.Index(data, []byte("precious")); at >= 0 {
			f.WriteAt([]byte("P"), int64(at))
		}
		f.Close()
	}
	run("start_app", 0)
	run("verify orders", exitUnavailable, "queue 'orders' in vhost '/': 1 message")
	run("get queue=orders", 0)
	run("verify", exitUnavailable, "queue 'orders' in vhost '/': 1 message lost", "mqctl dismiss_damage")
	run("list_damage queue lost", 0, "orders\t1")
	run("list_damage", 0, "possibly_lost\tdiverged\tin_doubt")
	run("dismiss_damage", 0)
	run("verify --formatter json", 0, `"ok":true`)
}
