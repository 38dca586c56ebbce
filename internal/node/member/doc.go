// Package member is a node's part in its cluster. It connects the links to other nodes (cluster), the group's decisions
// (consensus), mirrored queues (replica), and queues that other nodes lead (remote). Package node creates one Member at
// each start of its application, and a Host for the life of the process.
//
// member.go gets the member admitted, and formation.go and seeds.go find the other nodes. propose.go and leaderships.go
// pass the group's decisions to the broker, and switch each queue between leading and being a proxy. peers.go handles
// the traffic from the links. operators.go and drain.go implement the operators' commands, and split.go detects a
// second cluster.
//
// When most nodes are lost, one node can continue alone (recover.go). Two entries at the end of its log make the node
// the only voter, and give the cluster a new ID. Former members notice the new ID, set their data aside, and join as
// new nodes. A RAM node first writes its copies to disk (recover_ram.go).
//
// The entry that removes a node first checks that no queue depends on the node's copy (leave.go). A reset deletes only
// what that check has covered.
package member
