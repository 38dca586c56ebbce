package ephemeral

import (
	"context"
	"net/url"
	"syscall"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// A Node is one node of a Broker. Its ports and its data stay the same when it is started again.
type Node struct {
	// immutable after Start
	broker   *Broker
	index    int
	ports    map[string]port // by config.PortSet.Name, and those of managementPort and clusterPort
	cfg      *config.Config
	warnings []config.Warning

	run *run // nil while the node is down
}

// A run is the life of a node from one start to its end.
type run struct {
	cancel  context.CancelFunc // interrupts the start
	muteLog func()
	process process
	done    chan struct{} // closed when the start has ended, and the fields below are set
	node    *node.Node
	err     error
}

// result returns the outcome of the start. Both results are nil while the node is starting.
func (r *run) result() (*node.Node, error) {
	select {
	case <-r.done:
		return r.node, r.err
	default:
		return nil, nil
	}
}

// URL returns the node's AMQP URL, with the default user and the default vhost.
func (n *Node) URL() string {
	return n.URLOf("amqp", config.AMQPName) + "/" + url.PathEscape(n.cfg.DefaultVhost)
}

// StreamURL is like URL, for the stream protocol.
func (n *Node) StreamURL() string {
	return n.URLOf("rabbitmq-stream", config.StreamName) + "/" + url.PathEscape(n.cfg.DefaultVhost)
}

// ManagementURL returns the URL of the web pages, with the default user and without a final slash.
func (n *Node) ManagementURL() string { return n.URLOf("http", managementPort) + n.cfg.API.PathPrefix }

// Addr returns the host and the port for a protocol, given by config.Protocol.Name.
func (n *Node) Addr(protocol string) string { return n.ports[protocol].addr() }

// URLOf is like Addr, but returns a URL with the default user.
func (n *Node) URLOf(scheme, protocol string) string {
	u := url.URL{Scheme: scheme, User: url.UserPassword(n.cfg.DefaultUser, n.cfg.DefaultPass), Host: n.Addr(protocol)}
	return u.String()
}

// Start starts the node, unless it is up. It returns when the node serves clients. In a cluster without a majority it
// returns at once, and the call that completes the majority waits for all nodes.
func (n *Node) Start() error {
	n.broker.mu.Lock()
	defer n.broker.mu.Unlock()
	return n.broker.start(context.Background(), []*Node{n})
}

// Stop stops the node cleanly, unless it is down.
func (n *Node) Stop() {
	n.broker.mu.Lock()
	defer n.broker.mu.Unlock()
	n.stop()
}

// Kill ends the node as a crash does, unless it is down.
func (n *Node) Kill() {
	n.broker.mu.Lock()
	defer n.broker.mu.Unlock()
	n.kill()
}

// DropConnections is node.Node.DropConnections. It does nothing unless the node serves.
func (n *Node) DropConnections() { n.ifServing((*node.Node).DropConnections) }

// SetBlocked raises or clears the node's memory alarm. It does nothing unless the node serves.
func (n *Node) SetBlocked(on bool) { n.ifServing(func(e *node.Node) { e.SetMemoryAlarm(on) }) }

// Ended returns a channel that is closed when an operator has told the running node to shut down. The result is nil
// unless the node serves.
func (n *Node) Ended() (ended <-chan struct{}) {
	n.ifServing(func(e *node.Node) { ended = e.Ended() })
	return ended
}

func (n *Node) ifServing(do func(*node.Node)) {
	n.broker.mu.Lock()
	defer n.broker.mu.Unlock()
	if n.run == nil {
		return
	}
	if started, _ := n.run.result(); started != nil {
		do(started)
	}
}

// launch begins to start the node, unless it is up.
func (n *Node) launch() {
	if n.run != nil {
		return
	}
	logs := logging.New()
	logs.Configure(n.cfg.Log)
	ctx, cancel := context.WithCancel(context.Background())
	r := &run{cancel: cancel, done: make(chan struct{})}
	r.process.host = machine.OS
	if h := n.broker.options.Host; h != nil {
		r.process.host = h.Machine()
	}
	r.muteLog = logs.Attach(logging.Unset, logging.Plain, func(l logging.Line) {
		n.broker.options.Log(n.index, string(l.Text))
	})
	node.LogWarnings(logs.Logger(), n.warnings)
	n.run = r
	go func() { // ends with the start, which end interrupts
		awaitForks()
		r.node, r.err = node.Start(ctx, r.process.machine(), n.cfg, logs)
		close(r.done)
		pulse.Signal(n.broker.started)
	}()
}

// awaitForks waits for the child processes that other tests are just creating. Until its exec, a child has copies of
// the listeners and file locks that the node's last run has closed.
func awaitForks() {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
}

func (n *Node) muteLog() {
	if n.run != nil {
		n.run.muteLog()
	}
}

func (n *Node) stop() { n.end((*node.Node).Close) }

func (n *Node) kill() {
	n.muteLog() // the errors that follow are caused by the simulation
	n.end(func(started *node.Node) {
		n.run.process.kill()
		started.Abort()
	})
}

// end interrupts the node's start, or ends the started node with the given function.
func (n *Node) end(how func(*node.Node)) {
	r := n.run
	if r == nil {
		return
	}
	if started, _ := r.result(); started == nil {
		r.cancel()
		<-r.done
	}
	if r.node != nil {
		how(r.node)
	}
	r.cancel()
	r.muteLog()
	n.run = nil
}
