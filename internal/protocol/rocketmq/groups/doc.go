// Package groups coordinates RocketMQ's groups of each vhost. The engine runs in a system queue. So the queue's leader
// coordinates them all, the queue's mirrors have the offsets and the locks, and any node forwards its clients'
// requests.
//
// Package rocketmq registers SystemQueue, checks the permissions, and calls the functions of vhost.go. Clients share
// the queues among themselves, so the engine assigns nothing. Times are Unix milliseconds.
//
// # Invariants
//
//  1. An offset and a lock are one record each, and count when that record is committed.
//  2. A queue has one lock in each group. A lock ends when its holder returns it, or lockLife after its last renewal. A
//     new leader counts that time anew.
//  3. A write that an earlier leader may have had is refused. It could otherwise undo a later commit.
//  4. Members are not in the log. Their connections repeat them every RenewEvery. A new leader gives no list of a
//     group's members before all of them have had the time for that, because clients share the queues by that list.
//  5. An offset goes only with its group or its stream, never for lack of room. Replacing an offset needs no room.
package groups
