package main

import (
	"bufio"
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

// runMain is the variable that makes the test binary run as the command: the tests start it as a process of its own.
const runMain = "TEST_BINARY_IS_WARREN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// warren returns the command, to be run in a directory of its own without the settings of this process.
func warren(t *testing.T, args ...string) *exec.Cmd {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), exe, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{runMain + "=1", "PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir,
		"WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_PROMETHEUS__TCP__PORT=none", "WARREN_HEALTH__PORT=none"}
	return cmd
}

// started starts a broker and returns when it accepts connections.
func started(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := warren(t, args...)
	log, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		if strings.Contains(lines.Text(), "> started ") {
			go func() { // ends with the process
				for lines.Scan() {
				}
			}()
			return cmd
		}
		t.Log(lines.Text())
	}
	t.Fatal("it does not start")
	return nil
}

// TestStop checks that a broker that is asked to stop closes its connections with a reason and ends with status 0.
func TestStop(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		addr := freeport.Addr()
		cmd := started(t, "--listen", addr, "--data", filepath.Join(t.TempDir(), "made", "on", "the", "way"))
		c, err := client.Dial("amqp://guest:guest@" + addr + "/")
		if err != nil {
			t.Fatal(err)
		}
		closed := c.NotifyClose(make(chan *client.Error, 1))
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		want := "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'"
		if e := <-closed; e == nil || e.Code != 320 || e.Reason != want {
			t.Errorf("%v: the client was told %v", sig, e)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v: %v", sig, err)
		}
		c.Close()
	}
}

// TestNotify checks that systemd is notified when the broker accepts clients, when it reads its settings again, and
// when it stops.
func TestNotify(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	told := func(want string) {
		t.Helper()
		b := make([]byte, 100)
		systemd.SetReadDeadline(time.Now().Add(wait.Limit))
		if n, err := systemd.Read(b); err != nil || string(b[:n]) != want {
			t.Fatalf("told %q, %v, want %s", b[:n], err, want)
		}
	}
	cmd := warren(t, "--listen", freeport.Addr())
	cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+path)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	told("READY=1")
	cmd.Process.Signal(syscall.SIGHUP)
	told("RELOADING=1")
	told("READY=1")
	cmd.Process.Signal(syscall.SIGTERM)
	told("STOPPING=1")
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// TestConfig checks that settings can be validated without starting anything.
func TestConfig(t *testing.T) {
	cmd := warren(t, "--data", "here", "config")
	cmd.Env = append(cmd.Env, "WARREN_HEARTBEAT=7", "RABBITMQ_DEFAULT_PASS=secret", "WARREN_HEARTBAET=1")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"heartbeat = 7  # WARREN_HEARTBEAT\n",
		"warren.data_dir = here  # --data\n",
		"default_pass = ********  # RABBITMQ_DEFAULT_PASS\n",
		"default_user = guest  # default\n",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("there is no %q in\n%s", want, out)
		}
	}
	if !strings.Contains(stderr.String(), "did you mean heartbeat?") {
		t.Errorf("warns %q", stderr.String())
	}
}

// TestConfigShovels checks that the shovels that a start would skip are reported, and that the check succeeds like the
// start.
func TestConfigShovels(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "warren.conf")
	settings := `warren.shovel.good = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://hq"}
warren.shovel.sourceless = {"src-uri": "amqp://", "dest-uri": "amqp://hq"}
warren.shovel.unreachable = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://u:secret@hq:port"}
`
	if err := os.WriteFile(conf, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := warren(t, "--config", conf, "config")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	said := stderr.String()
	for _, want := range []string{
		conf + ":2: warren.shovel.sourceless: invalid shovel",
		"Must specify 'src-exchange' or 'src-queue'",
		conf + ":3: warren.shovel.unreachable: invalid shovel",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("there is no %q in\n%s", want, said)
		}
	}
	if strings.Contains(said, "shovel.good") || strings.Contains(said, "secret") {
		t.Errorf("the warnings name a valid shovel, or a password:\n%s", said)
	}
}

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		out, err := warren(t, arg).CombinedOutput()
		want := "warren " + versions.Release + " (compatible with RabbitMQ 3."
		if err != nil || !strings.HasPrefix(string(out), want) ||
			strings.Count(string(out), "\n") != 1 {
			t.Errorf("%s: got %q, %v", arg, out, err)
		}
	}
}

// TestStopWithUnresponsiveClient checks that a second signal while clients disconnect does no harm, and that a client
// that never answers does not delay the end without limit.
func TestStopWithUnresponsiveClient(t *testing.T) {
	addr := freeport.Addr()
	cmd := started(t, "--listen", addr)
	c, err := net.Dial("tcp", addr) // in the middle of its handshake
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Write([]byte("AMQP\x00\x00\x09\x01"))
	c.Read(make([]byte, 100))
	cmd.Process.Signal(syscall.SIGTERM)
	cmd.Process.Signal(syscall.SIGTERM)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(wait.Limit):
		t.Error("it does not stop")
	}
}
