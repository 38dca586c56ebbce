package torture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/program"
)

// smallFiles gives the broker segments of 1 MiB, and a log of 4 MiB.
const smallFiles = "-X github.com/warrenmq/warren/internal/node/folder.smallFiles=true"

// The two are in one folder, where mqctl looks for warren.
var (
	smallWarren = program.Warren.Variant("small", smallFiles)
	smallMqctl  = program.Mqctl.Variant("small", smallFiles)
)

// A node is a broker on a host. Its data outlive the process.
type node struct {
	host  *hosts.Host
	name  string
	bin   program.Program
	dir   string       // of the data
	disk  *hosts.Disk  // that has the data, if its power can be cut
	syncs *hosts.Syncs // if they can be slowed down
	conf  string
	log   *os.File
	web   http.Client
	cmd   *exec.Cmd
	ended chan struct{}
	life  atomic.Int64 // counts up at each start and each end; odd while the node has to keep its clients
}

const (
	amqpAddr = "127.0.0.1:5672"
	webURL   = "http://guest:guest@127.0.0.1:15672/api/"
)

// newNode returns the node number i, counted from 0, which is not started yet. more are settings.
func newNode(t *testing.T, h *hosts.Host, i int, logs, more string) *node {
	t.Helper()
	n := &node{
		host: h, name: fmt.Sprintf("node%d@torture", i+1), bin: program.Warren,
		dir: t.TempDir(), conf: filepath.Join(t.TempDir(), "warren.conf"),
	}
	settings := fmt.Sprintf("warren.node_name = %s\nwarren.cluster_listen = %s:25672\nlisteners.tcp.default = %s\n%s",
		n.name, h.IP, amqpAddr, more)
	if err := os.WriteFile(n.conf, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	n.log, err = os.Create(filepath.Join(logs, fmt.Sprintf("node%d.log", i+1)))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DialContext: h.Dial, DisableKeepAlives: true}
	n.web = http.Client{Transport: transport, Timeout: 10 * time.Second}
	t.Cleanup(func() {
		n.kill()
		n.log.Close()
	})
	return n
}

// start starts the broker, and does not wait until it accepts clients.
func (n *node) start() error {
	bin, err := n.bin.Build()
	if err != nil {
		return err
	}
	cmd := exec.Command(bin, "--config", n.conf, "--data", n.dir)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "WARREN_") || strings.HasPrefix(v, "RABBITMQ_")
	})
	cmd.Stdout, cmd.Stderr = n.log, n.log
	if err := n.host.Start(cmd); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		cmd.Wait()
		close(ended)
	}()
	n.cmd, n.ended = cmd, ended
	n.life.Add(1)
	return nil
}

func (n *node) signal(s syscall.Signal) {
	if s == syscall.SIGKILL || s == syscall.SIGTERM {
		n.life.Add(n.life.Load() % 2)
	}
	if n.cmd != nil {
		n.cmd.Process.Signal(s)
	}
}

// kill ends the process with SIGKILL, and returns when it is gone.
func (n *node) kill() {
	if n.cmd != nil {
		n.signal(syscall.SIGKILL)
		<-n.ended
		n.cmd = nil
	}
}

// quit is like kill, but the process first writes the stacks of its goroutines to its log.
func (n *node) quit() {
	if n.cmd != nil {
		n.signal(syscall.SIGQUIT)
		n.signal(syscall.SIGCONT)
		select {
		case <-n.ended:
		case <-time.After(stopLimit): // its disk may hang
		}
		n.kill()
	}
}

const stopLimit = time.Minute

// stop ends the node as an operator does.
func (n *node) stop() error {
	n.signal(syscall.SIGTERM)
	select {
	case <-n.ended:
		n.cmd = nil
		return nil
	case <-time.After(stopLimit):
		n.quit()
		return fmt.Errorf("%s still ran %v after SIGTERM", n.name, stopLimit)
	}
}

// dial connects a client on the node's host.
func (n *node) dial() (*client.Connection, error) {
	return client.DialConfig("amqp://guest:guest@"+amqpAddr+"/", client.Config{
		Heartbeat: time.Minute, // so that the client outlasts a frozen node
		Dial: func(network, addr string) (c net.Conn, err error) {
			c, err = n.host.Dial(context.Background(), network, addr)
			if err == nil {
				err = c.SetDeadline(time.Now().Add(30 * time.Second)) // for the handshake; the library clears it
			}
			return c, err
		},
	})
}

// api sends a request to the node's management API, and decodes the response into v unless that is nil.
func (n *node) api(method, path string, v any) error { return n.send(method, path, "", v) }

// send is api with a body of JSON.
func (n *node) send(method, path, body string, v any) error {
	req, err := http.NewRequest(method, webURL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	answer, err := n.web.Do(req)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= 300 {
		return errors.New(answer.Status)
	}
	if v == nil {
		return nil
	}
	return json.NewDecoder(answer.Body).Decode(v)
}

// hasEnded reports whether the process has ended by itself.
func (n *node) hasEnded() bool {
	select {
	case <-n.ended:
		return n.cmd != nil
	default:
		return false
	}
}
