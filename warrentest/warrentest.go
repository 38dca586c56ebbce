// Package warrentest runs a Warren broker inside a Go test. It needs no container and no other process.
//
//	func TestOrders(t *testing.T) {
//		b := warrentest.Start(t)
//		conn, err := amqp.Dial(b.URL())
//		…
//	}
//
// Each broker has its own ports on 127.0.0.1 and its own temporary folder, so tests can run in parallel. The broker
// logs to the test's log, and ends with the test. A test can restart the broker, drop its connections, block its
// publishers, and kill nodes of a cluster.
//
// The broker runs the same code as the program warren, but it does not sync messages and definitions to the disk.
// It installs no signal handlers, and it leaves the garbage collector's settings and the default logger alone. It takes
// no settings from the environment. The package works on Linux and macOS.
//
// docs/guides/testing.md has more, and shows "warren --ephemeral" for tests in other languages.
package warrentest

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/warrenmq/warren/internal/node/ephemeral"
)

// TB is the part of testing.TB that this package uses. *testing.T, *testing.B and *testing.F implement it.
type TB interface {
	Cleanup(func())
	Fatalf(format string, args ...any)
	Helper()
	Logf(format string, args ...any) // is called from any goroutine
	TempDir() string
}

// An Option is an argument of [Start].
type Option func(*options)

type options struct {
	nodes       int
	settings    []string
	definitions []string
}

// Settings adds lines in the format of rabbitmq.conf, such as "max_message_size = 1024", to the settings of all nodes.
// The option may be repeated. Start fails the test if a setting is unknown or invalid. The broker's own ports, node
// names and data folders take precedence over these settings.
func Settings(lines string) Option {
	return func(o *options) { o.settings = append(o.settings, lines) }
}

// Definitions imports users, vhosts, exchanges, queues, bindings and policies before Start returns. path is a JSON file
// as exported by RabbitMQ or Warren, or a folder of such files. The default user and the default vhost exist in
// addition. A restart imports the files again only if they have changed. In a cluster, node 0 imports the files.
func Definitions(path string) Option {
	return func(o *options) { o.definitions = append(o.definitions, path) }
}

// Nodes sets the number of nodes: 1, which is the default, 3 or 5. A cluster takes a few seconds to start, because it
// elects a leader.
func Nodes(count int) Option {
	return func(o *options) { o.nodes = count }
}

// A Broker is a single node or a cluster. Any goroutine may call its methods and those of its nodes. A method that
// starts a node fails the test after an error, so call such a method from the test's goroutine.
type Broker struct {
	t      TB
	broker *ephemeral.Broker
}

// Start starts a broker, and returns when all its nodes accept clients. After an error it fails the test. When the test
// ends, the broker is killed and its data is deleted.
func Start(t TB, opts ...Option) *Broker {
	t.Helper()
	o := options{nodes: 1}
	for _, apply := range opts {
		apply(&o)
	}
	start := ephemeral.Options{Dir: t.TempDir(), Nodes: o.nodes, Strict: true}
	start.Host, _ = t.(ephemeral.Host) // only in Warren's own tests
	start.Log = func(node int, line string) { t.Logf("node %d: %s", node, line) }
	if len(o.settings) > 0 {
		file := filepath.Join(start.Dir, "settings.conf")
		check(t, os.WriteFile(file, []byte(strings.Join(o.settings, "\n")+"\n"), 0o600))
		start.Files = []string{file}
	}
	if len(o.definitions) > 1 {
		t.Fatalf("warrentest: Definitions is given %d times: put the files into one folder", len(o.definitions))
	}
	if len(o.definitions) == 1 {
		path, err := filepath.Abs(o.definitions[0]) // the test may change its folder before a restart
		check(t, err)
		start.Definitions = path
	}
	broker, err := ephemeral.Start(context.Background(), start)
	check(t, err)
	t.Cleanup(broker.Close)
	return &Broker{t, broker}
}

func check(t TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("warrentest: %v", err)
	}
}

// URL returns the AMQP URL of node 0: see [Node.URL].
func (b *Broker) URL() string { return b.Node(0).URL() }

// StreamURL returns the stream protocol's URL of node 0: see [Node.StreamURL].
func (b *Broker) StreamURL() string { return b.Node(0).StreamURL() }

// MQTTURL returns the MQTTURL of the first node.
func (b *Broker) MQTTURL() string { return b.Node(0).MQTTURL() }

// STOMPURL returns the STOMPURL of the first node.
func (b *Broker) STOMPURL() string { return b.Node(0).STOMPURL() }

// KafkaAddr returns the KafkaAddr of the first node.
func (b *Broker) KafkaAddr() string { return b.Node(0).KafkaAddr() }

// RocketMQAddr returns the RocketMQAddr of the first node.
func (b *Broker) RocketMQAddr() string { return b.Node(0).RocketMQAddr() }

// ManagementURL returns the management URL of node 0: see [Node.ManagementURL].
func (b *Broker) ManagementURL() string { return b.Node(0).ManagementURL() }

// URLs returns the AMQP URLs of all nodes, for a client that fails over.
func (b *Broker) URLs() (urls []string) {
	for _, n := range b.broker.Nodes {
		urls = append(urls, n.URL())
	}
	return urls
}

// Node returns the node with index i, counted from 0. It fails the test if there is no such node.
func (b *Broker) Node(i int) *Node {
	b.t.Helper()
	if i < 0 || i >= len(b.broker.Nodes) {
		b.t.Fatalf("warrentest: there is no node %d: the last node is %d", i, len(b.broker.Nodes)-1)
	}
	return &Node{b.t, b.broker.Nodes[i]}
}

// Restart stops all nodes as [Node.Stop] does. Then it starts all nodes, including those that were down, and returns
// when they accept clients. The URLs stay the same. Durable queues keep their persistent messages.
func (b *Broker) Restart() {
	b.t.Helper()
	check(b.t, b.broker.Restart())
}

// Kill ends all nodes as [Node.Kill] does. Restart starts them again.
func (b *Broker) Kill() { b.broker.Kill() }

// DropConnections calls [Node.DropConnections] for all nodes.
func (b *Broker) DropConnections() {
	for _, n := range b.broker.Nodes {
		n.DropConnections()
	}
}

// Block raises the memory alarm on all nodes that are up. A connection that publishes is then blocked, and gets
// connection.blocked if the client supports it. Consumers on other connections go on. The alarm of a node lasts until
// Unblock, or until the node ends.
func (b *Broker) Block() { b.setBlocked(true) }

// Unblock clears the alarm of Block. The broker then handles the publishes that have waited.
func (b *Broker) Unblock() { b.setBlocked(false) }

func (b *Broker) setBlocked(on bool) {
	for _, n := range b.broker.Nodes {
		n.SetBlocked(on)
	}
}
