// Package store keeps the messages of all durable queues of a node in one segmented log on disk. The broker opens one
// Store, and the runner of each queue appends messages and their settlements to its Queue in that Store. The store
// knows nothing of protocols, consumers and other nodes: a message is three byte strings and a sequence number.
// docs/design/storage.md describes the formats.
//
// A message is live from its write until it is settled. An index in memory has the location of each live message.
//
// # Invariants
//
//  1. The sequence numbers of a queue rise strictly, and its records are in this order in the log.
//  2. Handler.Durable covers a message only when the message is settled, or is on disk as the queue's Flush mode
//     requires. A message that is settled before the committer takes it is never written.
//  3. A settlement is never written before its message, and never freed before its message. So segments leave the log
//     only at its oldest end, and the manifest lists the live messages of each extent.
//  4. A file is reused or removed only when a manifest without the file is on disk, and no reader uses the file.
//  5. Each use of a file has a higher id and a new random salt, and the salt is part of each record's header. So no
//     leftover of an earlier use and no bytes inside a message can pass for a record.
//  6. No record is appended to a file after a failed write or sync, because the kernel may have dropped the data.
//  7. A repair writes to a new place (Queue.Rewrite). Only Queue.Verify and Open overwrite a record, with its bytes.
//  8. Damage never settles a message. The message stays live but unreadable, or its number is reported as missing.
//  9. Appending and settling never wait for the disk. Queue.Submit signals backpressure instead.
//  10. A message refers only to a body in its own file, and only once that body is written: see body.go and large.go.
//
// # Files
//
//	             extents              the log: segments, oldest first
//	          +----+ +----+        +--------+--------+--------+--------+        +-------+
//	          |    | |    | <----- | sealed | sealed | sealed | active | <----- | spare |
//	          +----+ +----+  live  +--------+--------+--------+--------+        +-------+
//	   freed in any order  messages    |                          ^                 ^
//	                                   |                       commits              |
//	                                   +-------------- no live messages ------------+
//
//	segment or extent:       | header | header again | record | record | ... | footer |
//	manifest-a, manifest-b:  start of the log, synced end of each file, live messages of the extents
//
// Segments are preallocated, and the records of all queues are interleaved in them. A full segment is sealed with a
// footer, which lists its records without their content. When the log exceeds Options.LogMax, the cleaner turns the
// oldest segment into an extent, or copies its live messages to a new extent. The same happens below that limit
// while the log is at rest, and after SetReclaim. The cleaner also merges sparse extents, writes the manifest, and
// keeps a spare file ready.
//
// # Commit
//
//	queue's runner           committer
//	Message, Settle
//	Submit ----------------> gather    take what all queues have submitted, up to Options.CommitMax
//	                         write     append to the active segment; sync once, if any message requires it
//	Handler.Durable <------- complete  add the messages to the index, and release their memory
//
// One goroutine, the committer, does this for all queues, with helpers for a large commit (parallel.go). The next
// commit accumulates during a sync. If a write or sync fails, the committer writes the whole commit to a new segment.
// If that fails too, the queues get Handler.Failed, and the settlements wait in memory for the next attempt. While a
// queue's consumers keep up, its messages linger for a few milliseconds, and most are settled without a write.
//
// The logs of a vhost's queues belong to one Tenant. A tenant with little to write goes first in a commit: see
// tenant.go. After a small commit of one queue, the committer itself becomes that queue's runner.
//
// Reader goroutines serve Queue.Read. The slow methods Times, Timed, Priorities, Verify and
// CheckFiles do I/O on the caller's goroutine. All file access goes through an FS, so that tests can cut the power.
//
// # Recovery
//
// Open reads the newest valid manifest, indexes the live messages of the extents, and replays the log from its oldest
// segment. Of a sealed file Open reads only the headers and the footer. A file without a valid footer is scanned
// record by record, synced and sealed. After a crash that is usually just the last segment. If both manifests are lost,
// every message in every file counts as live unless a settlement for the message is found.
//
// Audit runs the same recovery without its writes, and then reads all records. It is for a store that is not open.
//
// # Damaged records
//
// A record has one checksum for its header and another for its body. The manifest, the next segment's header and later
// records each say how far a segment was synced.
//
//	a checksum fails
//	  in a read       The result is a loss record: see loss.go. The message stays live until it is rewritten or settled.
//	  in a scan by Open
//	    after the last known sync   A torn write. No sync has confirmed it, and it is dropped: see Queue.IntactUpTo.
//	    before it                   A fault of the disk, which is listed in Report.Damaged:
//	      body of a message           The message stays live: see Queue.Unreadable.
//	      body of a settlement        The settled messages are live again.
//	      header of any record        The scan goes on at the next valid header. The numbers that a queue skips across
//	                                  the fault may be lost: see Queue.Missing. An absent file has the same effect.
//
// A damaged body also makes the number missing if recovery needs a field of that body: in a mark, a changelog record,
// a message with FlagTimed, or a reference to a shared body. An I/O error is no damage: see read_error.go.
package store
