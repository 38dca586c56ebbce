// Package backup makes, checks, restores and forgets backups. It is a client of the management API, and runs in mqctl,
// or in a node with a schedule. The broker's side is in internal/broker, and queue/snapshot.go explains why no message
// slips between two queues.
// docs/reference/backup-format.md describes the files.
//
//	broker ── records ──► block ── zstd, age ──► Bucket:  blocks/ID/N     up to 8 MiB of records of one log
//	                                                      manifests/ID    definitions, and the blocks of each log
//	                                                      running/ID      exists while the backup is being made
//
// # Invariants
//
//  1. A backup exists when its manifest exists. The manifest is written after all its blocks are durable.
//  2. A manifest lists all its blocks, and the records of each block that belong to the backup. So no backup needs
//     another backup's manifest, although backups share blocks.
//  3. No object is ever changed.
//  4. A backup shares a block with an earlier backup only if the numbering of the log is provably the same, or if it
//     has read the same bytes again (logCopy.update).
//  5. There are no locks. Forget deletes manifests and markers first, and then looks for the blocks that are still in
//     use. A backup checks after its manifest is written that its marker and its parent's manifest still exist. So
//     either Forget sees the new manifest, or the backup notices Forget and withdraws the manifest.
//  6. A restore changes nothing in the broker until all its blocks have passed their checksums.
//
// # Files
//
//	repository.go  names and encoding of objects; key.go: encryption; manifest.go: the contents of a backup
//	broker.go      the calls of the API
//	create.go      the steps of a backup; copy.go: the blocks of one log
//	restore.go     the steps of a restore; contents.go: choosing definitions and logs
//	together.go    what belongs to a queue, a topic or a session; merge.go adds it to the exchanges that exist
//	check.go, forget.go
package backup
