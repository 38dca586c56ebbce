// Package transport manages the clients' sockets for all protocols. It accepts them, applies the limits, PROXY headers,
// TLS and WebSocket, reads and writes them, and checks their timeouts once a second. It knows no protocol and no
// permission: those belong to internal/protocol and the packages below it. internal/node creates one Server and gives
// it listeners, each with a Protocol. ByPrefix lets several protocols share a listener.
//
// # Invariants
//
//   - A connection has at most one reader, the goroutine that runs Handler.Start and Handler.Serve. The reader owns
//     Conn.In and the protocol's state. Other goroutines reach that state through Conn.Interrupt.
//   - An idle connection is parked: it has no reader, no writer and no buffer. Input, an interrupt or the closing of
//     the socket starts a new reader. On plain TCP the watcher takes a heartbeat itself, under the lock of the
//     interrupts.
//   - The sweeper visits a parked connection only for its heartbeats, unless the connection has output, is closing, or
//     has a timeout of its protocol. So the cost of idle connections is that of their heartbeats: see schedule.
//   - The Outbox's mutex guards the output, and all state that must change in the order of the output. Any goroutine
//     may append. No goroutine blocks or calls a queue while it holds that mutex.
//   - A connection has at most one writer. Each write ends with a complete frame, so a heartbeat fits between any two.
//   - Only the reader and a writer goroutine wait for the client. A queue's runner and the sweeper never do.
//   - A protocol reads and writes a WebSocket as it does TCP. The WebSocket library works on memory, and never waits.
//   - Memory is bounded. Before Conn.EndHandshake a connection is charged to the preauth.Pool, and after
//     Conn.SetBudget to its user. A full Outbox stops the queues that deliver to it, and then the reader.
//   - A panic in a parser ends only its connection (Conn.guard). Any other panic of the reader ends the node.
//   - Locks are taken in this order: the Outbox, the connection's interrupts, the schedule. Server.mu is never held
//     with any of them.
//
// # Output
//
// Deliveries are encoded into the Outbox at most RoomStep bytes at a time. Bodies of 4 KiB and more are referenced, not
// copied, as long as the client keeps up. A reader that runs queues holds the outboxes that they fill (queue.Flusher).
// After leaving the queues, the reader writes up to 16 KiB itself, without waiting. More output, a full socket or a
// busy queue get a writer goroutine, which ends when the Outbox is empty.
//
// # Goroutines
//
//	acceptor ──► PROXY header ──► TLS ──► WebSocket ──► ByPrefix ──► Handler.Start
//	                                                                       │
//	socket ──► Conn.In ──► reader: Handler.Serve ◄─────────────────────────┘
//	                         │   ▲        │ ErrIdle
//	                         │   │        ▼
//	                         │   └──── parked ◄── the watcher (input), Conn.Interrupt (any goroutine)
//	                         ▼
//	queues' runners ──►   Outbox ──► writer: Handler.AppendDeferred, write, Handler.Wrote ──► socket
//	       ▲                 │
//	       └─── WaitList ◄───┘ when there is room again
//
//	sweeper, once a second: heartbeats, closing deadlines, Handler.Sweep, requests to park
package transport
