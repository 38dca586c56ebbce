package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
)

// An Engine decides what becomes of a queue's messages. The Queue around an engine is the actor. The actor has the
// inbox, the timer, the pause, the peers and the Proxy, and turns events into calls of the engine. The engine reaches
// the actor through its Host. A queue never changes its engine.
//
// The queue's runner calls the methods, one at a time, unless a method's comment says otherwise. So an engine needs no
// lock. The runner may be any client's goroutine, so only Recover may block. Times are Unix milliseconds by package
// clock. An *Effects is valid during the call only.
//
// An engine is called in this order:
//
//	     ┌──────────────────────────── this node leads again ─────────────────────────────┐
//	     ▼                                                                                │
//	[Recover] ──► ( Publish | Committed | Lost… )* EndBatch ──► [Drain] ──► StepDown ──► the Proxy
//	              ▲                                   │                                  takes the events
//	              └──────────── next batch ───────────┴──► Drop
//
// A queue that starts with a Proxy begins at the right end. A queue that is paused has no batches. Stats is called in
// all these states, and so is the EndBatch of an engine with LocalConsumers.
type Engine interface {
	// Recover loads the state of the messages that are already in the log. Recover is called when this node begins to
	// lead with a Storage that is Recovered. Recover may wait for the disk and for other nodes, but not for a queue.
	Recover()
	// NeedsStart reports whether Queue.Start has to cause a batch, because the log may have messages that are due. The
	// caller is the goroutine of Queue.Start, not the runner.
	NeedsStart() bool

	// Publish takes one message. p and its message are borrowed. The engine must answer each publish once: in this call
	// or a later one, or by leaving it to the Proxy in StepDown. After Queue.Halt the actor refuses publishes itself.
	Publish(now int64, p *Publication, out *Effects)
	// Committed reports the outcome of the log's records up to upTo that had none yet. If ok is true the records are
	// safe; otherwise they are lost. Reports for the log of an earlier Host.Term never reach the engine.
	Committed(now int64, upTo uint64, ok bool, out *Effects)
	// Lost reports that no copy has the records from from to to any more. The engine gives up what it has concluded
	// from their presence, such as deduplication ids. Lost is called once for each loss that a leadership meets: after
	// Recover, or before the result of a read has the loss record. The engine drops that record like any other that it
	// cannot decode, and calls Host.ReportLost. The actor has already done both for the losses that Recover finds.
	Lost(now int64, from, to uint64)

	// EndBatch completes the work that a batch of events has left, and submits the log. The effects are handed over
	// right afterwards. A batch may be empty. EndBatch is also called for the batch that closes the queue, and
	// may be called again after that: see Host.Closed.
	EndBatch(now int64, out *Effects)
	// Deadline returns when the engine needs a batch even without events; 0 means never. The queue's mutex is held, so
	// Deadline must call no method of Host that posts, waits or throttles.
	Deadline() int64

	// Stats adds the engine's own numbers to s. The caller is the runner, or another goroutine while there is no
	// runner. The queue's mutex may be held, as for Deadline.
	Stats(s *Stats)
	// Purge drops all waiting messages and returns their number. The engine calls done, on any goroutine, when no crash
	// can bring the messages back. The error is for the client.
	Purge(done func(error)) (n int)

	// Drain prepares the end of this node's leadership: a hand-over to another node, or else a shutdown. Drain is
	// called between two batches, also while the queue is paused. The result is nil if there is nothing to wait for.
	// Otherwise a goroutine other than the runner calls wait, which blocks until the messages that the engine has
	// passed on to other queues are settled in the log. The next leader would pass unsettled messages on again.
	Drain(now int64, handOver bool) (wait func())
	// StepDown releases the engine's memory, because this node no longer leads. The log is still open during the call,
	// and is kept for the next leader. The engine leaves its unanswered publishes to px, which repeats them to that
	// leader. Publishes of peers are left out, because their own nodes repeat them.
	StepDown(now int64, px *Proxy, out *Effects)
	// Drop is called when a queue that this node leads is deleted. The actor drops the log afterwards.
	Drop(out *Effects)
}

// An EngineFactory creates the engine of a queue. The factory may call only group 1 of the Host.
type EngineFactory func(Host) Engine

// LocalConsumers is implemented by an Engine that serves consumers on every node, not only on the leader. Such an
// engine keeps its messages after their delivery, and knows nothing of basic.get. The actor treats its queue
// differently:
//
//   - The engine keeps the consumers and their deliveries itself.
//   - EndBatch and Deadline are also called while another node leads. The Proxy still takes publishes and requests.
//   - The queue is never paused. So the engine must check Host.Mode before it changes the log.
type LocalConsumers interface {
	// Consume implements Queue.Consume, and runs on the goroutine of its caller. Consume may block. Consume calls
	// Consumer.SetReader and then started, both on the runner and before the first delivery.
	Consume(c *Consumer, started func()) error
	// Describe returns statistics that cover all confirmed messages, if the leader answers. Describe runs on the
	// goroutine of its caller, and may block. The error is for the client.
	Describe() (Stats, error)

	// Cancel removes the consumers that satisfy which. No delivery to them begins afterwards.
	Cancel(which func(*Consumer) bool)
	// Settle ends n deliveries with the handle h. h may be out of date.
	Settle(now int64, h Handle, v Verdict, n uint64)
	// Requeue implements Queue.Recover for the consumers of a session.
	Requeue(now int64, sess Session)
	// Resume retries the consumers whose sessions had no room.
	Resume()
	// Usage reports whether the queue has consumers on any node, and whether it has no messages, not even uncommitted
	// messages. Usage is called on the leader, for the conditions of Queue.Delete.
	Usage() (used, empty bool)
}

// Clustered is implemented by an Engine that exchanges RPC messages of its own between the leader and the other nodes.
// Such an engine also recognises repeated publishes by their producer's ID and number. So the Proxy lets its publishes
// wait for a leader without a limit. All RPC messages are borrowed.
type Clustered interface {
	// ProducerID identifies this node's publishes, whichever node leads. The ID is not 0, and never changes. ProducerID
	// may be called before the queue has a runner.
	ProducerID() uint64
	// Lead is called when this node replaces its Proxy as the leader, after Recover. The engine takes over the
	// unanswered publishes of px.
	Lead(now int64, px *Proxy, out *Effects)

	// Interested reports whether the Proxy has to keep an RPC session with the leader even without requests.
	Interested() bool
	// FromLeader handles an rpc.Tail, First, Newest or Elected while another node leads.
	FromLeader(n *rpc.Message, out *Effects)

	// FromPeer handles an rpc.Known, Report, Query, Join, Yield or Quit while this node leads.
	FromPeer(p *Peer, n *rpc.Message)
	// FlushPeer lets the engine send RPC messages to p after each batch. They follow the batch's confirms.
	FlushPeer(p *Peer)
	// PeerLeft reports that p has no RPC session any more. PeerLeft may be called for a peer that the engine does not
	// know.
	PeerLeft(now int64, p *Peer)
}

// classicEngine is implemented by the engines whose ready messages are in the queue's state: classic and subscription.
type classicEngine interface {
	// beginBatch is called before each batch while this node leads.
	beginBatch(now int64)
}

var (
	_ classicEngine = classic{}
	_ classicEngine = (*subscription)(nil)
)

// Forwarder is implemented by an Engine that passes messages on to other queues, and calls Host.PostOutcome.
type Forwarder interface {
	// Forwarded reports that the message seq is safe at its destinations.
	Forwarded(seq uint64)
}

// Prefetcher is implemented by an Engine that looks up the x-deduplication-header of each publish.
type Prefetcher interface {
	// Prefetch announces some messages with that header, which the next calls of Publish will probably have. The slice
	// is borrowed. The messages stay unchanged until EndBatch.
	Prefetch(messages []*amqp.Message)
}

// Engine returns the queue's engine. Only the engine's own package may call its methods, see stream.Of. Other packages
// may test the engine for the optional interfaces.
func (q *Queue) Engine() Engine { return q.engine }

// localConsumers returns the engine if it has LocalConsumers, and otherwise nil. Any goroutine may call it.
func (q *Queue) localConsumers() LocalConsumers {
	local, _ := q.engine.(LocalConsumers)
	return local
}

// clustered returns the engine if it is Clustered, and otherwise nil. Any goroutine may call it.
func (q *Queue) clustered() Clustered {
	c, _ := q.engine.(Clustered)
	return c
}

// waitsForLeader reports whether publishes other than dead letters wait for a leader without a limit. After a refusal
// the client could not know whether to publish again, whereas the next leader recognises the messages that it has.
func (q *Queue) waitsForLeader() bool { return q.clustered() != nil }
