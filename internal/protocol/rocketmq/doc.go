// Package rocketmq serves RocketMQ's remoting protocol on Warren's streams, as name server and broker in one. A topic
// is a topic.Topic, and its queues are the partitions. server.go registers the protocol. docs/reference/rocketmq.md
// says what works, and docs/decisions/0058-rocketmq.md why.
//
// The package parses requests, checks permissions, and encodes answers. A message is stored as a record of a record
// batch. The vhost's system queues hold the messages that wait for a time or a decision, and package groups has the
// members, offsets and locks.
//
// # Invariants
//
//  1. Answers come in any order. The reader owns all state but the unanswered sends. It leaves whatever waits for a
//     leader or for the disk to a lane, so that one stream holds up neither the sends nor the other pulls.
//  2. The requests of a connection reach the coordinator in their order. So an offset is committed before the lock of
//     its queue is returned.
//  3. A send is answered with success only when it is confirmed, and with a failure after sendTimeout at the latest.
//  4. A request gets no error that would make a client skip messages: see misleads.
//  5. Any node serves any queue and any group. A node that is cut off serves nothing, and closes its connections.
//  6. Only a stream's leader says that an offset is out of range, and only the coordinator that a group has none.
//     Clients would otherwise skip messages.
//  7. Each request is checked against its signature and the permissions, and a pull again after each wait.
package rocketmq
