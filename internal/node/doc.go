// Package node builds a broker from its configuration: it creates all components, starts them in order and stops them
// in reverse. It is used by cmd/warren, and by tests that need a whole broker in their process. It asks package plugin
// for the protocols.
//
// A node in a cluster also has a member.Member. This package has only the steps of an operator's command that stop or
// start the application: recover.go, reset.go and membership.go. A node without a majority fails its waiting requests
// at once when it stops, or when pause_minority pauses it (minority.go).
//
// The data folder is marked with the cluster version (version.go). upgrade.go finalises upgrades, and preflight.go
// predicts whether a program would start.
//
// A node reaches its network and its disk through a machine.Machine. So it can run inside another program too, for that
// program's tests (embedded.go).
//
// The version that clients see is a RabbitMQ version, because client libraries enable features depending on it.
package node
