// Package testbroker runs the warren program for the tests of this module. These tests know the broker only by its
// settings and its ports, as its users do.
package testbroker

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A Broker is a Warren in a process of its own. Its addresses and its data stay the same after a restart.
type Broker struct {
	Addr       string // host:port for AMQP
	StreamAddr string // host:port for the stream protocol
	URL        string // of the web pages, without a slash at the end; the API is below /api
	DataDir    string

	t    testing.TB
	conf string // path of the settings
	log  string // path of the output of all runs

	cmd    *exec.Cmd // nil while the broker is stopped
	exited chan struct{}
}

// Start starts a broker with the default settings, and returns when it is ready.
func Start(t testing.TB) *Broker {
	t.Helper()
	b := New(t, "")
	b.Start()
	return b
}

// New returns a broker that is not started yet, and that is stopped at the end of the test. settings are lines of a
// rabbitmq.conf.
func New(t testing.TB, settings string) *Broker {
	t.Helper()
	dir, management := t.TempDir(), freeport.Addr()
	b := &Broker{
		Addr: freeport.Addr(), StreamAddr: freeport.Addr(), URL: "http://" + management, DataDir: t.TempDir(),
		t: t, conf: filepath.Join(dir, "warren.conf"), log: filepath.Join(dir, "log"),
	}
	ip, port, _ := net.SplitHostPort(management) // freeport returns both parts
	ports := fmt.Sprintf(`listeners.tcp.test = %s
stream.listeners.tcp.test = %s
management.tcp.ip = %s
management.tcp.port = %s
prometheus.tcp.port = none
warren.health.port = none
`, b.Addr, b.StreamAddr, ip, port)
	b.must(os.WriteFile(b.conf, []byte(ports+settings), 0o600))
	t.Cleanup(func() {
		b.Stop()
		if t.Failed() {
			t.Logf("the broker's log ends with:\n%s", tail(b.output()))
		}
	})
	return b
}

// Start starts the process, and returns when the broker is ready.
func (b *Broker) Start() {
	b.t.Helper()
	StartAll(b)
}

// StartAll starts brokers at the same time, as the nodes of a new cluster need. It returns when all are ready.
func StartAll(brokers ...*Broker) {
	const ready = "Server startup complete"
	before := make([]int, len(brokers))
	for i, b := range brokers {
		before[i] = bytes.Count(b.output(), []byte(ready))
		b.exec()
	}
	for i, b := range brokers {
		wait.Until(b.t, "the start of the broker", func() bool {
			select {
			case <-b.exited:
				b.t.Fatal("the broker has ended before it was ready")
			default:
			}
			return bytes.Count(b.output(), []byte(ready)) > before[i]
		})
	}
}

func (b *Broker) exec() {
	log, err := os.OpenFile(b.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	b.must(err)
	defer log.Close()
	cmd := exec.Command(program.Warren.Path(b.t), "--config", b.conf, "--data", b.DataDir)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "WARREN_") || strings.HasPrefix(v, "RABBITMQ_")
	})
	cmd.Stdout, cmd.Stderr = log, log
	b.must(cmd.Start())
	exited := make(chan struct{})
	b.cmd, b.exited = cmd, exited
	go func() { // ends with the process
		cmd.Wait()
		close(exited)
	}()
}

// Stop ends the process with SIGTERM. The test fails unless the process exits with status 0.
func (b *Broker) Stop() {
	if b.cmd == nil {
		return
	}
	b.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-b.exited:
	case <-time.After(wait.Limit):
		b.cmd.Process.Signal(syscall.SIGQUIT) // writes the stacks of all goroutines to the log
		<-b.exited
	}
	if !b.cmd.ProcessState.Success() {
		b.t.Errorf("the broker has stopped with %v", b.cmd.ProcessState)
	}
	b.cmd = nil
}

// PID returns the ID of the running process.
func (b *Broker) PID() int { return b.cmd.Process.Pid }

func (b *Broker) output() []byte {
	text, _ := os.ReadFile(b.log) // there is no file before the first start
	return text
}

func (b *Broker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func tail(log []byte) []byte { return log[max(0, len(log)-8<<10):] }
