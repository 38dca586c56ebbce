package crash

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/socket"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

const (
	startTimeout = 5 * time.Minute  // from exec to the first accepted connection
	stopTimeout  = 5 * time.Minute  // from SIGTERM to exit
	lifeTimeout  = 15 * time.Minute // from exec to the end of the test's use of it: no wait is longer
)

// A process is a broker with a data directory that outlives the process.
type process struct {
	t        *testing.T
	bin      string
	dir      string
	addr     string
	settings string      // content of warren.conf
	env      []string    // in addition to the environment of the tests
	host     *hosts.Host // on which it runs; nil: this machine

	streamAddr string // see listenForStreams

	cmd     *exec.Cmd
	exited  chan struct{}
	status  error         // set before exited is closed
	log     output        // of all runs
	began   time.Time     // start of the present run
	started time.Duration // time from the start until it accepted clients
}

// output collects the output of a process.
type output struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

func TestMain(m *testing.M) {
	wait.RaiseParallelism()
	long.ExitIfShort()
	m.Run()
}

// newProcess returns a broker that is not started yet.
func newProcess(t *testing.T, dir, settings string) *process {
	p := &process{t: t, bin: program.Warren.Path(t), dir: dir, addr: freeport.Addr(), settings: settings}
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("warren's log ends with:\n%s", lastLines(p.log.String(), 60))
		}
	})
	return p
}

// start runs the broker until it accepts connections.
func (p *process) start() {
	p.t.Helper()
	p.exec()
	p.await()
}

// exec starts the broker without waiting for it.
func (p *process) exec() {
	p.t.Helper()
	conf := filepath.Join(p.t.TempDir(), "warren.conf")
	if err := os.WriteFile(conf, []byte(p.settings), 0o600); err != nil {
		p.t.Fatal(err)
	}
	p.began = time.Now()
	p.cmd = exec.Command(p.bin, "--config", conf, "--data", p.dir, "--listen", p.addr)
	p.cmd.Env = append(environment(),
		"WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_PROMETHEUS__TCP__PORT=none", "WARREN_HEALTH__PORT=none")
	p.cmd.Env = append(p.cmd.Env, p.env...)
	p.cmd.Stdout, p.cmd.Stderr = &p.log, &p.log
	start := p.cmd.Start
	if p.host != nil {
		start = func() error { return p.host.Start(p.cmd) }
	}
	if err := start(); err != nil {
		p.t.Fatal(err)
	}
	exited := make(chan struct{})
	p.exited = exited
	process := p.cmd.Process
	// SIGQUIT writes the stacks of all goroutines to the log
	stuck := time.AfterFunc(lifeTimeout+*soakFor, func() { process.Signal(syscall.SIGQUIT) })
	go func() { // ends with the process
		p.status = p.cmd.Wait()
		stuck.Stop()
		close(exited)
	}()
}

// await returns when the broker accepts connections.
func (p *process) await() {
	p.t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	late := time.After(startTimeout)
	for {
		if p.accepts() {
			p.started = time.Since(p.began)
			return
		}
		select {
		case <-tick.C:
		case <-p.exited:
			p.t.Fatalf("warren ended before it accepted a connection: %v", p.status)
		case <-late:
			p.t.Fatalf("warren does not accept at %s after %v", p.addr, startTimeout)
		}
	}
}

// accepts reports whether clients and mqctl can connect.
func (p *process) accepts() bool {
	c, err := p.connect("tcp", p.addr)
	if err != nil {
		return false
	}
	c.SetDeadline(time.Now().Add(time.Second))
	// a wrong header, which gets an answer once the broker is ready; the port is open earlier
	c.Write([]byte("AMQP????"))
	n, _ := c.Read(make([]byte, 8))
	c.Close()
	if n == 0 {
		return false
	}
	operator := func() error {
		c, err := socket.Dial(p.t.Context(), p.dir)
		if err == nil {
			c.Close()
		}
		return err
	}
	if p.host != nil {
		return p.host.Do(operator) == nil
	}
	return operator() == nil
}

// connect connects to an address on the broker's host.
func (p *process) connect(network, addr string) (net.Conn, error) {
	if p.host != nil {
		return p.host.Dial(p.t.Context(), network, addr)
	}
	return net.DialTimeout(network, addr, time.Second)
}

// kill ends the broker with SIGKILL, and returns when the process is gone.
func (p *process) kill() {
	if p.cmd == nil {
		return
	}
	p.cmd.Process.Signal(syscall.SIGKILL)
	<-p.exited
	p.cmd = nil
}

// stop ends the broker with SIGTERM, as an operator does.
func (p *process) stop() {
	p.t.Helper()
	p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(stopTimeout):
		p.cmd.Process.Signal(syscall.SIGQUIT) // writes the stacks of all goroutines to the log
		<-p.exited
		p.t.Errorf("warren still ran %v after SIGTERM", stopTimeout)
	}
	if p.status != nil {
		p.t.Errorf("warren stopped with %v", p.status)
	}
	p.cmd = nil
}

// resident returns the private memory of the broker in bytes, without pages of files.
func (p *process) resident() int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		p.t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "RssAnon:" {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			return kib << 10
		}
	}
	p.t.Fatal("no RssAnon in /proc")
	return 0
}

func (p *process) dial() *client.Connection {
	p.t.Helper()
	var dial func(network, addr string) (net.Conn, error) // nil: the library's default
	if p.host != nil {
		dial = p.connect
	}
	c, err := client.DialConfig("amqp://guest:guest@"+p.addr+"/", client.Config{Locale: "en_US", Dial: dial})
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

func (p *process) channel(c *client.Connection) *client.Channel {
	p.t.Helper()
	ch, err := c.Channel()
	if err != nil {
		p.t.Fatal(err)
	}
	return ch
}

// environment returns the environment of the tests without the variables that configure a broker.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "WARREN_") || strings.HasPrefix(v, "RABBITMQ_")
	})
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
