// Package link is the common part of federation and shovels: connections to this node and to other brokers, the
// transfer of messages without loss, and the restarting of broken links.
//
// federation and shovel define the links and how each message is changed. A Supervisor runs one goroutine for each
// link, which calls the link's Run again after each failure. Run opens a Conn at each end and transfers messages with a
// Pump. While the destination refuses messages or is down, the Pump keeps its deliveries and tries again: a source may
// drop messages that are returned too often. After other errors Run returns, and closes both connections. A link has no
// state to preserve over a restart, or for another node: messages in transit are still in the source's queue,
// unacknowledged. A Source bounds their memory, and how often failures return them.
//
// A link that no administrator has defined has its author in its stored value. The link acts as that user, and may not
// use the node's own addresses and files (restrict.go).
//
// The messages in a link are charged to a vhost. If the source is this node, the link's channel charges the deliveries
// (internal/protocol). If the source is another broker, each delivery is charged before the client library reads it,
// and the link stops reading while there is no room (limiter.go).
//
// The package does not depend on vhosts, policies or parameters. An end of AMQP 0-9-1 uses the client library
// amqp091-go. An end of AMQP 1.0 uses go-amqp (conn10.go), and its messages stay encoded (frames10.go).
package link
