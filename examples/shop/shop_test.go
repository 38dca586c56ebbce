package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// Each client of the shop makes progress, before and after the loss of the node that it uses.
func TestShop(t *testing.T) {
	long.SkipIfShort(t)
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	program.Warren.Path(t)
	dir := t.TempDir()
	cmd := exec.Command(program.Shop.Path(t), "--port-offset", strconv.Itoa(freeport.Offset()))
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"HOME=" + dir}, os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Error("the shop ends with", err)
		}
	}()
	lines := bufio.NewScanner(out)
	// counts returns the next counts that the shop prints, but for the failed attempts.
	counts := func() (c [4]int) {
		for lines.Scan() {
			t.Log(lines.Text())
			const format = "%d orders confirmed, %d billed, %d failed attempts, %d read by Kafka; %d"
			if n, _ := fmt.Sscanf(lines.Text(), format, &c[0], &c[1], new(int), &c[2], &c[3]); n == 5 {
				return c
			}
		}
		t.Fatal("the shop has ended")
		return c
	}
	progress := func(from [4]int) {
		wait.Until(t, "all clients make progress", func() bool {
			now := counts()
			return now[0] > from[0] && now[1] > from[1] && now[2] > from[2] && now[3] > from[3]
		})
	}
	progress([4]int{})
	text, _ := os.ReadFile(dir + "/data/demo/node0.pid")
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || syscall.Kill(pid, syscall.SIGKILL) != nil {
		t.Fatalf("node0 has the process id %q", text)
	}
	progress(counts())

	api, err := client.New(client.Options{Dir: dir + "/data/demo/node1"})
	if err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the order with an expired card is a dead letter", func() bool {
		var q struct{ Messages int }
		return api.Get(t.Context(), "/queues/%2F/billing.dead", &q) == nil && q.Messages > 0
	})
}
