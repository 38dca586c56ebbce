// Package store keeps the messages of all durable queues of a node in one segmented log on disk. The broker opens one
// Store. The runner of each durable queue appends persistent messages and their settlements to its Queue in that Store.
//
// Model: a queue gives its messages strictly increasing sequence numbers. A message is live from its write until it is
// settled, and an index holds the location of each live message's record. The records of all queues are interleaved in
// segments: files of a fixed size that are preallocated and reused. The log is freed only from its oldest end, so that
// a settlement is never removed before its message. When the log exceeds its limit, the oldest live messages are moved
// out to extents. These files have the same format, but are freed in any order, and the manifest lists their live
// messages.
//
// Ownership: a queue's runner appends (Message, Settle, SetDeliveries, Submit) and never waits for the disk. One
// goroutine, the committer, collects the submissions of all queues, writes them together, syncs once, and
// notifies the queues. The cleaner frees, moves and merges files, and keeps a spare file ready. Readers fetch messages
// that are no longer in memory. No other goroutine touches a file. All file access goes through an FS, so that tests
// can simulate power cuts.
//
// After a failed write or sync a file is not written again; the data goes to a new file. The store knows nothing of
// protocols, consumers and mirrors: it treats a message as three byte strings. docs/storage.md describes the formats.
package store
