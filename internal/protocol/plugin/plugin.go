// Package plugin is where a protocol registers all that it adds to a node. Package all links the protocols into the
// program, and internal/node asks this package for them. So no other package imports a protocol.
//
// A protocol registers its settings and ports apart, with config.Register, because mqctl reads settings too.
package plugin

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A Plugin is a client protocol. Only Name and Start are required.
type Plugin struct {
	Name string // as in config.Protocol
	// Start creates the protocol's server, at each start of a node's application.
	Start func(Node) Server
	// Configure applies settings to a broker, before the broker is used and after each reload.
	Configure func(*broker.Broker, *config.Config)

	SystemQueues []*broker.SystemQueueType
	API          mgmt.Extension
	Metrics      []metrics.Source
	Diagnosis    diagnosis.Extension
}

// A Node is what a protocol's server gets from its node.
type Node struct {
	*protocol.Env
	Config    *config.Config // as of the start
	Directory protocol.Directory
}

// A Server is a protocol on one node.
type Server struct {
	transport.Protocol
	// Headers make a protocol share the ports of AMQP: it gets the clients that begin with one of them.
	Headers []string
	// WebSocket is the protocol's binding, if its config.Protocol has a WebSocket.
	WebSocket transport.Subprotocol
}

var registered []*Plugin

// Register adds a protocol. It may be called only while the program is initialised.
func Register(p *Plugin) { registered = append(registered, p) }

// All returns the registered protocols. The caller must not change them.
func All() []*Plugin { return registered }

// SystemQueues returns the types of all protocols. A broker needs them to apply its definitions.
func SystemQueues() (all []*broker.SystemQueueType) {
	for _, p := range registered {
		all = append(all, p.SystemQueues...)
	}
	return all
}
