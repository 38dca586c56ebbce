// Package meta stores the definitions that must survive a restart: vhosts, users, permissions, exchanges, queues,
// bindings and parameters. They are kept in a dedicated Badger store in a subdirectory of the data directory.
//
// Model: a definition is a Record, a record is one key with one value, and a Change puts or deletes a record. Submit
// queues changes without blocking, and assigns them a Position. One goroutine, the applier, writes all waiting changes
// as one transaction with one sync, so that many callers share the cost. Wait returns when a position is durable. The
// changes of one Submit are atomic, however many there are and whenever the process is killed. Positions, and the
// changes on disk, are in the order of the Submit calls.
//
// The applier's apply is a step of a state machine: its effect depends only on the position and the changes. A
// consensus group can therefore be placed between Submit and apply; a single node needs none.
//
// The owners of the objects that the records describe (internal/broker, internal/auth) change them under their own
// lock, and submit under the same lock, so that the order is the same in memory and on disk. internal/node opens the
// Store and passes the result of Load to both. This package does not interpret definitions, and keeps no copy of them
// in memory.
//
// A damaged store is rejected as a whole, with a DamageError that gives its location and the possible remedies. Every
// block and every record has a checksum, and a witness file detects the loss of the newest commits.
package meta
