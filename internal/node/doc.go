// Package node builds a broker from its configuration: it creates all components, starts them in order and stops them
// in reverse. It is used by cmd/warren, and by tests that need a whole broker in their process.
//
// A node in a cluster also has a member. cluster.go gets the member admitted, and formation.go and seeds.go find the
// other nodes. propose.go and leaderships.go pass the group's decisions to the broker and its queues. peers.go handles
// the traffic from the links. membership.go and operators.go implement the operators' commands, and split.go detects a
// second cluster. A standalone node uses only propose.go.
//
// leaderships.go switches each queue between leading and being a proxy. A node without a majority fails its waiting
// requests at once when it stops, or when pause_minority pauses it (minority.go).
//
// When most nodes are lost, one node can continue alone (recover.go). Two entries at the end of its log make the node
// the only voter, and give the cluster a new ID. Former members notice the new ID, quarantine their data
// (quarantine_folder.go), and join as new nodes. A RAM node first writes its copies to disk (recover_ram.go).
//
// The entry that removes a node first checks that no queue depends on the node's copy. A reset deletes only what that
// check has covered, and quarantines everything else (reset.go).
//
// CheckFolder reads the data folder of a stopped node, without starting any component (check.go).
// The data folder is marked with the cluster version (version.go). upgrade.go finalises upgrades, and preflight.go
// predicts whether a program would start.
//
// A node reaches its network and its disk through a machine.Machine. So it can run inside another program too, for that
// program's tests (embedded.go).
//
// The version that clients see is a RabbitMQ version, because client libraries enable features depending on it.
package node
