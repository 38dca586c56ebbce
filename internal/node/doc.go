// Package node builds a broker from its configuration: it creates all components, starts them in order and stops them
// in reverse. It is used by cmd/warren, and by tests that need a whole broker in their process.
//
// A node in a cluster also has a member. cluster.go gets the member admitted, and formation.go and seeds.go find the
// other nodes. propose.go and leaderships.go pass the group's decisions to the broker and its queues. peers.go handles
// the traffic from the links. membership.go and operators.go implement the operators' commands, and split.go detects a
// second cluster. A standalone node uses only propose.go.
//
// The version that clients see is a RabbitMQ version, because client libraries enable features depending on it.
package node
