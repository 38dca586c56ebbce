package mqctl

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// runnerFor returns a function that runs mqctl, and checks its status and parts of its output.
func runnerFor(t *testing.T, dir string) func(args string, status int, want ...string) {
	return func(args string, status int, want ...string) {
		t.Helper()
		out, errs, got := mqctl(t, "mqctl", map[string]string{"WARREN_DATA_DIR": dir}, "", strings.Fields(args)...)
		for _, part := range append(want, "") {
			if got != status || !strings.Contains(out+errs, part) {
				t.Fatalf("%s ends with %d and prints\n%s%s\nwant %d and %q", args, got, out, errs, status, part)
			}
		}
	}
}

// An operator verifies a node, finds an unreadable message, and dismisses its loss when the queue has given it up.
func TestVerify(t *testing.T) {
	dir := startNode(t).Settings().DataDir
	run := runnerFor(t, dir)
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
	run("list_damage", 0, "possibly_lost\tin_doubt")
	run("dismiss_damage", 0)
	run("verify --formatter json", 0, `"ok":true`)
}

// A queue waits for a bad block, until the operator has seen the cost and gives the block up.
func TestDiscardBadBlocks(t *testing.T) {
	m, disk := machine.OS, &storetest.BadBlockDisk{Disk: machine.OS.Disk}
	m.Disk = disk
	dir := startNodeOn(t, m).Settings().DataDir
	run := runnerFor(t, dir)
	run("declare queue name=orders durable=true", 0)
	for _, body := range []string{"precious" + strings.Repeat(".", 5000), "later"} {
		run(`publish routing_key=orders properties={"delivery_mode":2} payload=`+body, 0)
	}
	run("discard_bad_blocks", 0, "There are none")
	run("choose_copy orders", exitUnavailable, "cluster")
	run("stop_app", 0)
	disk.Break(filepath.Join(dir, "messages"), []byte("precious"))
	run("start_app", 0)
	run("verify", exitUnavailable, "queue 'orders'", "does not answer")
	run("discard_bad_blocks", exitUsage, "1 record of queue 'orders'", "Nothing was changed")
	run("discard_bad_blocks --yes", 0)
	run("get queue=orders", 0, "later")
	run("list_damage queue lost", 0, "orders\t1")
}

// A stream needs its last chunk for its start. The node starts and stops without it, and names the stream.
func TestBadBlockInTheLastChunk(t *testing.T) {
	m, disk := machine.OS, &storetest.BadBlockDisk{Disk: machine.OS.Disk}
	m.Disk = disk
	dir := startNodeOn(t, m).Settings().DataDir
	run := runnerFor(t, dir)
	run(`declare queue name=events durable=true arguments={"x-queue-type":"stream"}`, 0)
	run("publish routing_key=events payload=precious"+strings.Repeat(".", 5000), 0)
	disk.Break(filepath.Join(dir, "messages"), []byte("precious"))
	for range 2 {
		run("stop_app", 0)
		run("start_app", 0)
	}
	run("check_alarms", exitUnavailable, "Queue 'events' in vhost '/' has stopped")
	run("list_queues", 0, "events")
	run("discard_bad_blocks --yes", 0, "1 record of queue 'events'")
	run("publish routing_key=events payload=later", 0)
	run("check_alarms", 0)
}

// choose_copy lists the copies of any queue, and refuses a choice unless the queue has stopped.
func TestChooseCopyOfRunningQueue(t *testing.T) {
	long.SkipIfShort(t)
	url := warrentest.Start(t, warrentest.Nodes(3)).ManagementURL()
	outputOf(t, url, `declare queue name=orders durable=true arguments={"x-queue-type":"quorum"}`)
	var copies string
	wait.Until(t, "three intact copies", func() bool {
		copies = outputOf(t, url, "choose_copy orders")
		return strings.Count(copies, "\tintact\t") == 3
	})
	if got := outputOf(t, url, "choose_copy orders "+strings.Fields(copies)[0]); !strings.Contains(got, "not stopped") {
		t.Errorf("the choice among\n%sprints %s", copies, got)
	}
}
