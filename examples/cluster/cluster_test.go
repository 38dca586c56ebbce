// Package cluster_test runs cluster.sh, which starts a cluster of three nodes on one machine, as `make cluster` does.
// It contains only the test: the example is the script, which docs/guides/clustering.md explains.
package cluster_test

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/program"
)

// TestCluster checks that the script prints the addresses of three nodes with the same queues, and stops them when it
// is interrupted.
func TestCluster(t *testing.T) {
	bin := program.Warren.Plain().Path(t)
	port := freePorts(t)
	data := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "./cluster.sh", data)
	cmd.Env = append(os.Environ(), "WARREN="+bin, fmt.Sprint("PORT=", port))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	// without a handler the script would ignore the signal too, where the tests run in the background
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT)
	err = cmd.Start()
	signal.Reset(syscall.SIGINT)
	if err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Signal(syscall.SIGINT)
	var addresses []string
	var restart string
	lines := bufio.NewScanner(out)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "Ctrl-C") {
		restart = lines.Text() // the last line before that one
		if _, rest, ok := strings.Cut(lines.Text(), "amqp://"); ok {
			addresses = append(addresses, "amqp://"+strings.Fields(rest)[0])
		}
		if _, addr, ok := strings.Cut(lines.Text(), "rabbitmq-stream://guest:guest@"); ok {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
	}
	if len(addresses) != 3 {
		t.Fatalf("three nodes should listen: %v", addresses)
	}
	for i, a := range addresses {
		c, err := client.Dial(a)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ch, err := c.Channel()
		if err != nil {
			t.Fatal(err)
		}
		declare := ch.QueueDeclarePassive
		if i == 0 {
			declare = ch.QueueDeclare
		}
		if _, err := declare("q", true, false, false, false, nil); err != nil {
			t.Errorf("%s: %v", a, err)
		}
	}
	killAndRestart(t, data, restart)
	cmd.Process.Signal(syscall.SIGINT)
	for lines.Scan() {
		if lines.Text() == "All three have stopped." {
			return
		}
	}
	t.Error("it does not say that all have stopped")
}

// killAndRestart kills node0, and checks that the command makes the node ready again.
func killAndRestart(t *testing.T, data, command string) {
	const kill = `read -r pid <"$0/node0.pid"; kill -9 $pid; while kill -0 $pid 2>/dev/null; do sleep 0.05; done; exec `
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", kill+command+" 2>&1", data)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "Ready") {
			return
		}
	}
	t.Errorf("%q does not start the node", command)
}

// TestObstacles checks that the script ends with the reason if the cluster cannot start.
func TestObstacles(t *testing.T) {
	bin := program.Warren.Plain().Path(t)
	port := freePorts(t)
	fails := func(data, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "./cluster.sh", data)
		cmd.Env = append(os.Environ(), "WARREN="+bin, fmt.Sprint("PORT=", port))
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("the script ends with %v and prints %q, want %q", err, out, want)
		}
	}
	broken := t.TempDir()
	if err := os.MkdirAll(broken+"/node2/lock", 0o700); err != nil {
		t.Fatal(err)
	}
	fails(broken, "node2 does not start: warren: open the data directory's lock")

	other, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	fails(t.TempDir(), fmt.Sprintf("Port %d is in use. Stop the single broker", port))
}

// freePorts returns the first of three ports such that the ports 120 lower, and 10000 and 20000 higher, are free too.
// No other test uses any of them, see internal/test/freeport.
func freePorts(t *testing.T) int {
	for port := 12000; port < 12700; port += 3 {
		free := true
		for i := range 12 {
			l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+i%3+[]int{-120, 0, 10000, 20000}[i/3]))
			if err != nil {
				free = false
				break
			}
			l.Close()
		}
		if free {
			return port
		}
	}
	t.Fatal("no port is free")
	return 0
}
