// Package mirror keeps a queue's messages on several nodes, so that confirmed messages survive all but the last of
// them.
//
// The model: each queue has a group. Its leader runs the queue, appends entries (messages) to its own log and ships
// them to the mirrors, which append them to their logs and acknowledge what they have stored. An entry is committed
// when the whole in-sync set has it; then its publisher gets the confirm and a consumer may get the message. Leader,
// in-sync set and epoch are decisions of the cluster's one consensus group, never of the members themselves. A mirror
// obeys the newest epoch that it knows and refuses older ones: that makes a deposed leader harmless.
//
//	group.go    Group: one node's part in one queue. Its methods take events and return effects
//	message.go  messages between groups, and effects
//	lead.go     events of a leader; ship.go: how it feeds its mirrors
//	insync.go   changes of the in-sync set, and deadlines
//	handover.go the transfer of the leadership to another node
//	lag.go      members that are far slower than the others
//	refuse.go   entries that are refused to their publishers
//	follow.go   the mirror's side
//	repair.go   logs that have lost entries: a damaged leader or mirror, and a mirror that is ahead of its leader
//	claims.go   how far entries may have been delivered, for the next leader
//	history.go  epochs of a log's entries, and the common part of two logs
//	journal.go  places of the entries in a node's message log
//	table.go    Table: the decisions, as a state machine that every node applies
//	election.go the election of a leader among copies that have to be compared
//	skipped.go  epochs whose entries an election ignores
//	placement.go which nodes have and lead each queue
//	lease.go    until when a node may deliver
//	wire.go     bytes between nodes and in the consensus group's log; tablewire.go: Table in snapshots
//
// All of it is pure: no clock, no I/O, no goroutine. The same inputs have the same effects, so tests run whole clusters
// with broken networks, disks and clocks from a seed (sim_test.go), and docs/spec has the protocol as a TLA+
// specification. mirror/replica keeps the groups of a node and carries out their effects; internal/cluster/consensus
// has the Table.
//
// It does not know queues' rules, consumers, or the contents of messages.
package mirror
