// Package protocol has what all client protocols do with the broker. Each protocol is a package below it, which parses
// its frames, calls a Session and its Channels, and encodes the answers. internal/node creates one Env for all
// protocols. The package neither parses nor encodes; the sockets belong to internal/transport. docs/design/recipes.md
// tells how to add a protocol.
//
// # Invariants
//
//   - The connection's reader owns a Session and its Channels. Only the reader may call their methods, unless a
//     comment says otherwise. These methods may wait for queues, for the disk and for other nodes.
//   - The mutex of the connection's outbox (Session.Out) guards everything that other goroutines see: delivery tags,
//     unacknowledged deliveries, consumers, confirms and counters. So this state changes in the order of the output,
//     and the management API never waits for the reader.
//   - A queue's runner calls the Append methods of a ChannelHandler with that mutex held. They must not block, and must
//     not call a Session, a Channel or a queue.
//   - Publishes and settlements are collected until Session.Flush. Their messages may lie in the read buffer, so the
//     reader flushes before it reads again.
//   - A publish is in its confirm window before any queue can answer it. It is confirmed only after all its queues have
//     accepted it, and only after all earlier publishes of its channel have their answers.
//   - A delivery stays unacknowledged until the client settles it or its channel ends. Then its queue requeues it.
//   - Each publish and each get is checked against the user's permissions. A consumer is checked before and after it
//     starts, and whenever the permissions may have changed.
//   - Whatever a client stores has an admission from the broker. A protocol checks no alarm and no quota, and keeps
//     what has to wait in a Held. A delivery over a rate stays in its queue. Only a get and a publish after the
//     client's close make the reader sleep.
//   - A failure that passes is never answered as final, and never with silence (transient.go).
//   - Nothing is allocated per message. Deliveries and confirms take one lock and one indirect call per batch.
//
// # Parts
//
//	Env                       one per node: broker, users, limits, the budget for held publishes
//	└─ Service                one per protocol: names and counters
//	   └─ Session             one per connection: login, vhost, alarms, exclusive queues, statistics, log lines
//	      └─ Channel          numbers its publishes and deliveries; a protocol without channels opens one
//	         ├─ Publisher     routing, returns, Confirms
//	         └─ Deliveries    consumers, unacknowledged deliveries, prefetch, timeouts, direct replies
//
//	          reader                              queue's runner                 writer
//	Receive ─► parse ─► Publish ─┐             ┌─► Confirms ───────────────────► AppendConfirms ─► socket
//	                 └► Settle ──┴─► Flush ─► queue ─► unacknowledged ─► AppendDeliveries ─► outbox ─► socket
package protocol
