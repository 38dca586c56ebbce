package warrentest

import "github.com/warrenmq/warren/internal/node/ephemeral"

// A Node is one node of a [Broker]. The node with index 1 has the name warren1@localhost. Its URLs and its data stay
// the same when it is started again.
type Node struct {
	t    TB
	node *ephemeral.Node
}

// URL returns the node's AMQP URL, with the default user and the default vhost:
// amqp://guest:guest@127.0.0.1:PORT/%2F.
func (n *Node) URL() string { return n.node.URL() }

// StreamURL returns the node's URL for RabbitMQ's stream clients: rabbitmq-stream://guest:guest@127.0.0.1:PORT/%2F.
func (n *Node) StreamURL() string { return n.node.StreamURL() }

// MQTTURL returns the address of the node's MQTT port, as in "mqtt://guest:guest@127.0.0.1:41883".
func (n *Node) MQTTURL() string { return n.node.URLOf("mqtt", "mqtt") }

// STOMPURL returns the address of the node's STOMP port, as in "stomp://guest:guest@127.0.0.1:41613".
func (n *Node) STOMPURL() string { return n.node.URLOf("stomp", "stomp") }

// KafkaAddr returns the bootstrap address of the node's Kafka listener, as in "127.0.0.1:41092". A client without SASL
// logs in as the default user.
func (n *Node) KafkaAddr() string { return n.node.Addr("kafka") }

// RocketMQAddr returns the address that RocketMQ's clients take as their name server, as in "127.0.0.1:41876". A client
// without an access key logs in as the default user.
func (n *Node) RocketMQAddr() string { return n.node.Addr("rocketmq") }

// ManagementURL returns the URL of the node's web pages: http://guest:guest@127.0.0.1:PORT. The management API is
// below /api. Package net/http logs in with the user in the URL.
func (n *Node) ManagementURL() string { return n.node.ManagementURL() }

// Kill ends the node as SIGKILL ends a process. Clients lose their sockets without connection.close. The other nodes
// get no notice and no hand-over: they detect the failure, and elect new leaders for the node's replicated queues. The
// next start recovers the node's data as after a crash, with all confirmed persistent messages.
//
// The node's ports refuse connections until Start. Kill does nothing if the node is down.
func (n *Node) Kill() { n.node.Kill() }

// Stop ends the node as SIGTERM does. Clients get connection.close with the code 320, and have 10 seconds to answer.
// Other nodes take over the node's replicated queues first. Stop does nothing if the node is down.
func (n *Node) Stop() { n.node.Stop() }

// Start starts a node that was killed or stopped, and returns when the node accepts clients. It does nothing if the
// node is up. After an error it fails the test.
//
// A node of a cluster accepts clients only when more than half of the nodes are up. With fewer nodes Start returns at
// once, and the call that completes the majority waits for all of them.
func (n *Node) Start() {
	n.t.Helper()
	check(n.t, n.node.Start())
}

// Restart calls Stop and Start.
func (n *Node) Restart() {
	n.t.Helper()
	n.Stop()
	n.Start()
}

// DropConnections closes the sockets of the node's clients without connection.close, as a network
// fault does. The node stays up. DropConnections returns when the node has ended the connections, so a client that
// reconnects can declare its exclusive queues again.
func (n *Node) DropConnections() { n.node.DropConnections() }
