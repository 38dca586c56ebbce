package transport

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
)

// Each connection's buffers have a limit, but a user may have thousands of connections. So the buffers are also charged
// to the user. When the user's room runs out, its connections wait. Only direct replies are dropped.

const (
	// inputMin is the memory for incomplete input that a connection may use without room, in bytes. It is enough for
	// heartbeats, acknowledgements and small messages.
	inputMin = 8 << 10
	// outboxMin is the least limit of an outbox, in bytes.
	outboxMin = 16 << 10
	// chargeStep is the unit in which output is charged, in bytes. So a small message touches no shared counter.
	chargeStep = 4 << 10
	// budgetPoll is how often a waiting reader looks at the budget and at its interrupts.
	budgetPoll = 50 * time.Millisecond
	// turnTimeout is how long a client may be silent during its turn. Other connections of its user wait for it.
	turnTimeout = 30 * time.Second
)

// Footprint returns the approximate memory of a connection with the given bytes of client properties, without its
// buffers and channels.
func (c *Conn) Footprint(properties int) int64 {
	const overhead, tlsOverhead, webSocketOverhead = 10 << 10, 24 << 10, 2 << 10
	bytes := overhead + int64(properties)
	if c.tlsConn() != nil {
		bytes += tlsOverhead
	}
	if c.OverWebSocket() {
		bytes += webSocketOverhead
	}
	return bytes
}

// SetBudget makes the connection charge its buffers to a user. The reader calls SetBudget once, after the login.
func (c *Conn) SetBudget(to *budget.Buffers) {
	c.input.memory.Account, c.input.turns = to.Input, to.Turn
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Out.memory.Resize(0)
	c.Out.memory.Account = to.Output
}

// input is the memory of the frames and messages that have arrived in part. The reader owns it.
type input struct {
	memory   budget.Reservation
	retained int           // see Conn.Retains
	turns    chan struct{} // budget.Buffers.Turn
	hasTurn  atomic.Bool   // the sweeper reads it too
}

// Retains reports how many bytes the protocol retains for incomplete messages. Call it before each read.
func (c *Conn) Retains(bytes int) { c.input.retained = bytes }

// ChargeInput charges the user for memory that complete input has caused. A negative number releases the charge.
func (c *Conn) ChargeInput(bytes int) { c.input.memory.Account.Add(int64(bytes)) }

// InputOverBudget reports whether the user's incomplete input exceeds the user's share.
func (c *Conn) InputOverBudget() bool { return c.input.memory.Account.Room() < 0 }

// resize charges the given number of bytes. If that is less than before, something is complete, and the turn ends.
func (in *input) resize(bytes int) {
	if int64(bytes) < in.memory.Bytes() {
		in.endTurn()
	}
	if in.memory.Account != nil {
		in.memory.Resize(int64(bytes))
	}
}

// EndInputTurn lets the user's other connections read. It is for a reader that waits with a complete request, which the
// protocol has charged otherwise.
func (c *Conn) EndInputTurn() { c.input.endTurn() }

func (in *input) endTurn() {
	if in.hasTurn.Load() {
		in.hasTurn.Store(false)
		<-in.turns
	}
}

// inputFootprint returns the memory that the connection keeps while it waits for the next read, in bytes.
func (c *Conn) inputFootprint() int {
	bytes := c.In.Footprint()
	if bytes == 0 && c.stream() != net.Conn(c.sock) {
		bytes = c.In.NextSize() // TLS needs a buffer to wait with
	}
	return bytes + c.input.retained
}

// awaitInputBudget charges the incomplete input, and waits until the connection may read more. It returns false if the
// reader was interrupted meanwhile.
//
// Only further input can complete a message and free its memory. So the connections of a user without room take turns:
// one of them reads until it has completed a message.
func (c *Conn) awaitInputBudget() bool {
	in := &c.input
	in.resize(c.inputFootprint())
	for c.InputOverBudget() {
		c.In.UseSmallBuffers()
		in.resize(c.inputFootprint())
		if in.hasTurn.Load() || in.memory.Bytes() <= inputMin || c.Closing() {
			return true
		}
		in.memory.Account.Report("the user's connections take turns to send large messages")
		select {
		case in.turns <- struct{}{}:
			c.MarkAlive()
			in.hasTurn.Store(true)
		case <-time.After(budgetPoll):
		}
		if c.Interrupted() {
			return false
		}
	}
	in.endTurn()
	return true
}

// stallsTurn reports whether the client has the turn, and has been silent for too long. Any goroutine may call it.
func (c *Conn) stallsTurn() bool {
	return c.input.hasTurn.Load() && c.reader.Load() != busy && c.Silence() > turnTimeout
}

// charge brings the charge for pending output up to date. Buf counts twice, for the spare capacity of both buffers.
func (o *Outbox) charge() {
	if !o.dead {
		o.memory.Resize((int64(o.Size()+len(o.Buf)) + o.withheld) &^ (chargeStep - 1))
	}
}

// Withhold charges output that the protocol keeps until the client asks for it. A negative number releases a charge.
func (o *Outbox) Withhold(bytes int64) {
	if !o.dead && !o.last {
		o.withheld += bytes
		o.charge()
	}
}

// BudgetRoom returns by how many bytes the pending output of all the user's connections may grow.
func (o *Outbox) BudgetRoom() int64 { return o.memory.Account.Room() }

// Overdrawn reports whether the pending output of all the user's connections overdraws the user's account.
func (o *Outbox) Overdrawn() bool { return o.memory.Account.Overdrawn() }

// budgetedLimit returns the Size at which consumers have to wait. The limit shrinks with the user's room, so that each
// further client that does not read takes less. It is 0 while the user's account is overdrawn.
func (o *Outbox) budgetedLimit() int {
	account := o.memory.Account
	switch {
	case account.Used() < budget.Minimum:
		return o.Limit()
	case account.Overdrawn():
		account.Report("the user's consumers wait until its clients have read earlier deliveries")
		return 0
	}
	return int(min(int64(o.Limit()), max(account.Room()/16, outboxMin)))
}

// TakesReply reports whether there is room for a direct reply with a body of the given size. A reply cannot wait.
func (o *Outbox) TakesReply(size int) bool {
	account := o.memory.Account
	if account.Overdrawn() && o.Size()+size > outboxMin {
		account.Report("direct replies to the user's connections are dropped until its clients have read their input")
		return false
	}
	return !o.exceeds(4)
}

// sweep resumes the queues that wait although the outbox is empty. Only the user's budget can have stopped them, and
// nothing notifies an outbox when other connections release memory. o must not be locked.
//
// An idle outbox needs no sweep until Prepare takes a buffer, or until Room makes a queue wait.
func (o *Outbox) sweep() (idle bool, lastWrote time.Time) {
	o.Lock()
	defer o.Unlock()
	if o.Empty() && o.hasRoomForNext() {
		o.Wake()
	}
	return o.Buf == nil && !o.writing && o.waiters.Len() == 0, o.lastWrote
}

// AwaitOutputBudget waits while the user's pending output overdraws its account, or until the reader is interrupted.
// Call it before a request whose answer may be large.
func (c *Conn) AwaitOutputBudget() {
	account := c.Out.memory.Account // only the reader changes the field
	for account.Overdrawn() && !c.Interrupted() {
		account.Report("the user's requests for messages wait until its clients have read earlier deliveries")
		time.Sleep(budgetPoll)
	}
}
