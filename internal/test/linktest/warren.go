package linktest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
)

// settingsVariable turns the test binary into a broker with the given settings, until its standard input ends.
const settingsVariable = "WARREN_TEST_SITE"

// Main runs a package's tests, as leak.Main does, or a broker for them.
func Main(m *testing.M) {
	if s := os.Getenv(settingsVariable); s != "" {
		fmt.Fprintln(os.Stderr, serve(s)) // returns only after an error
		os.Exit(1)
	}
	leak.Main(m)
}

// serve runs a broker and prints its addresses.
func serve(settings string) error {
	var flags []config.Assignment
	if err := json.Unmarshal([]byte(settings), &flags); err != nil {
		return err
	}
	cfg, _, err := config.Sources{Flags: flags}.Load()
	if err != nil {
		return err
	}
	logs, err := logging.Open(cfg.Log)
	if err != nil {
		return err
	}
	n, err := node.Start(context.Background(), machine.OS, cfg, logs)
	if err != nil {
		return err
	}
	fmt.Println(n.Addrs()[0], n.ManagementAddr())
	bufio.NewReader(os.Stdin).ReadByte() // until the parent process ends
	n.Close()
	os.Exit(0)
	return nil
}

// A warren is a broker in a separate process, with a data folder that survives it.
type warren struct {
	t        testing.TB
	name     string
	addr     string // for AMQP
	races    string // folder for the race detector's reports
	settings []config.Assignment
	cmd      *exec.Cmd // nil while it is not running
	end      func()
}

func newWarren(t testing.TB, name string, more []string) *warren {
	if testing.Short() {
		t.Skip("starts a broker in a process of its own")
	}
	w := &warren{t: t, name: name, addr: freeport.Addr(), races: t.TempDir()}
	level := "none"
	if testing.Verbose() {
		level = "info"
	}
	all := append([]string{
		"warren.data_dir", t.TempDir(), "cluster_name", name, "warren.node_name", name + "@localhost",
		"management.tcp.ip", "127.0.0.1", "management.tcp.port", "0",
		"prometheus.tcp.port", "none", "warren.health.port", "none", "log.console.level", level,
	}, more...)
	for i := 0; i < len(all); i += 2 {
		w.settings = append(w.settings, config.Assignment{Where: "test", Key: all[i], Value: all[i+1]})
	}
	return w
}

// start starts the process and returns the address of its management API.
func (w *warren) start() (api string, err error) {
	listener := config.Assignment{Where: "test", Key: "listeners.tcp.test", Value: w.addr}
	settings, err := json.Marshal(append(w.settings, listener))
	if err != nil {
		return "", err
	}
	cmd := exec.Command(os.Args[0])
	race := fmt.Sprintf(`GORACE=%s log_path="%s"`, os.Getenv("GORACE"), filepath.Join(w.races, "report"))
	cmd.Env = append(os.Environ(), settingsVariable+"="+string(settings), race)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	w.cmd, w.end = cmd, func() { in.Close() }
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return "", errors.Join(errors.New("the broker has not started"), err)
	}
	_, api, _ = strings.Cut(strings.TrimSpace(line), " ")
	return api, nil
}

// stop ends the process, if it is running. The test fails unless the process exits with status 0.
func (w *warren) stop() {
	if w.cmd == nil {
		return
	}
	w.end()
	process := w.cmd.Process
	stuck := time.AfterFunc(wait.Limit, func() { process.Signal(syscall.SIGQUIT) }) // prints all stacks
	defer stuck.Stop()
	if state := w.wait(); !state.Success() {
		w.t.Errorf("broker %s has stopped with %v", w.name, state)
	}
}

// kill ends the process with SIGKILL. The test fails if the process has ended before.
func (w *warren) kill() {
	w.cmd.Process.Signal(syscall.SIGKILL)
	if state := w.wait(); state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		w.t.Errorf("broker %s has ended before it was killed, with %v", w.name, state)
	}
}

// wait waits for the end of the process, and fails the test if the race detector has reported anything. The reports
// are read from files, because the exit status of a killed process does not show a race.
func (w *warren) wait() *os.ProcessState {
	cmd := w.cmd
	w.cmd = nil
	cmd.Wait() // the callers judge the exit status
	file := filepath.Join(w.races, fmt.Sprint("report.", cmd.Process.Pid))
	if report, err := os.ReadFile(file); err == nil { // without a race there is no file
		w.t.Errorf("broker %s has a data race:\n%s", w.name, report)
	}
	return cmd.ProcessState
}
