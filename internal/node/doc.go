// Package node builds a broker from its configuration: it creates all parts, starts them in order and stops them in
// reverse. It is used by cmd/warren, and by tests that need a whole broker in their process.
//
// A node in a cluster also has a member. cluster.go gets it admitted, formation.go finds the other nodes, agree.go and
// leaderships.go pass the group's decisions to the broker and its queues, and peers.go handles traffic from the links.
// membership.go and operators.go implement the operators' commands, and split.go notices a second cluster. A single
// node uses none of this.
//
// The version that clients see is a RabbitMQ version, because client libraries enable features depending on it.
package node
