package interop

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
)

const (
	startTimeout = 5 * time.Minute // from exec to the first answer
	stopTimeout  = 5 * time.Minute // from SIGTERM to exit
)

// broker returns the address of the broker under test. Unless the environment names one, it is a Warren built from this
// tree, which runs until t ends and must then stop with status 0.
func broker(t *testing.T) string {
	if addr := os.Getenv("WARREN_INTEROP_ADDR"); addr != "" {
		return addr
	}
	return startBroker(t, "WARREN_MANAGEMENT__TCP__PORT=none")
}

// startBroker starts a Warren with additional settings, given as environment variables.
func startBroker(t *testing.T, settings ...string) (addr string) {
	addr, _ = startKillable(t, settings...)
	return addr
}

// startKillable is startBroker for a test that kills the broker.
func startKillable(t *testing.T, settings ...string) (addr string, kill func()) {
	addr = freeport.Addr()
	return addr, startAt(t, t.TempDir(), addr, settings...)
}

// startAt is startKillable with a given data directory and address, which a former broker may have had.
func startAt(t *testing.T, data, addr string, settings ...string) (kill func()) {
	return serve(t, brokerCommand(t, data, addr, settings...), addr)
}

func brokerCommand(t *testing.T, data, addr string, settings ...string) *exec.Cmd {
	cmd := exec.Command(program.Warren.Path(t), "--data", data, "--listen", addr)
	cmd.Env = append(withoutBrokerSettings(os.Environ()),
		"WARREN_PROMETHEUS__TCP__PORT=none", "WARREN_HEALTH__PORT=none")
	cmd.Env = append(cmd.Env, settings...)
	return cmd
}

func TestMain(m *testing.M) {
	long.ExitIfShort()
	// The examples must not reach the broker that the developer has chosen with mqctl context use.
	dir, err := os.MkdirTemp("", "contexts")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	os.Setenv("MQCTL_CONTEXTS", filepath.Join(dir, "none.json"))
	m.Run()
}

// serve starts a broker that accepts clients at addr. It runs until t ends, and must then stop with status 0, unless
// it was ended by kill, which sends SIGKILL and waits for the exit.
func serve(t *testing.T, cmd *exec.Cmd, addr string) (kill func()) {
	var log bytes.Buffer // read only after the process has ended
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	var status error // set before exited is closed
	go func() {      // ends with the process
		status = cmd.Wait()
		close(exited)
	}()

	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-exited:
		case <-time.After(stopTimeout):
			t.Errorf("warren still runs %v after SIGTERM", stopTimeout)
			cmd.Process.Signal(syscall.SIGQUIT) // writes the stacks of all goroutines to the log
			<-exited
		}
		if status != nil {
			t.Errorf("warren stopped with %v", status)
		}
		if t.Failed() {
			t.Logf("warren's log ends with:\n%s", lastLines(log.String(), 100))
		}
	})
	waitUntilServing(t, addr, exited)
	return func() {
		if cmd.Process.Kill() == nil {
			<-exited
			status = nil
		}
	}
}

// waitUntilServing waits until the broker answers at its address for AMQP. A mere connect would be too early: the
// broker opens its ports one by one, and serves none before it has all.
func waitUntilServing(t *testing.T, addr string, exited <-chan struct{}) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	late := time.After(startTimeout)
	for {
		if answers(addr) {
			return
		}
		select {
		case <-tick.C:
		case <-exited:
			t.Fatal("warren ended before it answered")
		case <-late:
			t.Fatalf("warren does not answer at %s after %v", addr, startTimeout)
		}
	}
}

// answers reports whether the broker answers AMQP's protocol header within a second.
func answers(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return false
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Second))
	c.Write([]byte("AMQP\x00\x00\x09\x01"))
	_, err = c.Read(make([]byte, 1))
	return err == nil
}

// withoutBrokerSettings removes the variables that configure a broker, so that the one under test has its defaults.
func withoutBrokerSettings(env []string) []string {
	var kept []string
	for _, v := range env {
		if !strings.HasPrefix(v, "RABBITMQ_") && !strings.HasPrefix(v, "WARREN_") {
			kept = append(kept, v)
		}
	}
	return kept
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
