// Package replica keeps queues' messages on several nodes. It carries out the decisions of package mirror: it has the
// log of each queue in which this node has a part, on disk or in memory, ships entries to other nodes or stores theirs,
// and gives the queue of a leader its queue.Log. internal/node makes it, and is its Host.
//
// The model: for each queue a part, which holds the mirror.Group. A part is run by the goroutine that brings it an
// event while it is idle: a queue's runner with new messages, a link's reader, the store's committer. No goroutine
// waits for a part, and a part waits for none: the calls of Host, which may take long, have a goroutine of their own.
//
//	replicas.go  Replicas: the parts of a node, and events from the consensus group and from links
//	part.go      a part, its inbox and the effects of its group
//	errands.go   its calls of the Host
//	local.go     the entries in this node's log
//	log.go       the log of a leader's queue, with the hand-over between its forms directlog.go and sharedlog.go
//	levels.go    the same for a queue with priorities
//	send.go      messages to other nodes, in order
//	care.go      parts that wait for the lease or the disk, and turns to read for mirrors that are behind
//	copies.go    reading the committed entries of a stream, from this node or another
//	damage.go    a log from which the disk has lost entries
//	repair.go    unreadable entries, replaced with those of other nodes
//	merge.go     the search of damaged copies by their contents, with align.go and, for streams, superseded.go
//	verify.go    before a copy is deleted, another node reads and repairs its own
//	scrub.go     reading a whole copy for the scrubber, and which entries can be compared
//	frame.go     entries as bytes
//
// It knows neither definitions nor sessions, and decides nothing.
package replica
