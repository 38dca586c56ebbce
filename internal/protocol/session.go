package protocol

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/clientid"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/machine/panics"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// A Handler is a protocol's connection: a struct that embeds a Session. The protocol writes Serve, Disconnect and
// Abort. The Session has all other methods, and the protocol may override them. The reader calls those listed here.
type Handler interface {
	transport.Handler
	connection.Client

	// Disconnect ends the connection on behalf of the node or an operator. After CloseTimeout the socket is closed
	// anyway.
	Disconnect(reason string)
	// Abort ends the connection like a hang-up, after a panic has interrupted Serve at any frame. It releases what that
	// frame has taken, parses nothing, and calls End.
	Abort()

	AlarmsChanged(reason string)
	RetryHeld()
	ReadPaused() bool
	ApplyRevocation(connection.Revocation)
	RevokeConsumer(c *Consumer, refusal *amqp.Error)
	LogOpened()
	LogClosed(cause error)

	session() *Session
}

// A Session is the state that a client's connection has in any protocol. Its life is Init, Login, Open, EndHandshake,
// any number of Receive and Flush, and End.
type Session struct {
	// immutable
	*transport.Conn
	service *Service
	handler Handler

	// The protocol sets these fields before Open, and Properties before Login if it can. They are immutable after Open.

	ClientID   string        // of MQTT, for permissions and operators; must be set before Login
	Container  string        // the container id of AMQP 1.0
	Properties amqp.Table    // sent by the client; Open abridges them. "product" and "connection_name" have a meaning
	Heartbeat  time.Duration // as negotiated; 0: none
	FrameMax   int           // bytes; 0: no limit
	ChannelMax int           // 0: no limit

	// set by the handshake, immutable after
	name       string // "remote -> local"
	user       *auth.Session
	vhost      *broker.VHost
	account    *quota.Account // nil unless the limits have admitted the connection
	statistics *stats.Member  // nil until Open has succeeded

	// owned by the reader
	sender     *broker.Sender    // nil until it is needed
	publishing *Channel          // of the last publish
	unflushed  []*Publisher      // that have published since the last Flush
	freed      []*sharedPrefetch // with newly freed slots, and waiting queues
	held       heldState
	pacer      *fair.Pacer     // see ownPacer
	throttle   *throttle       // nil until a publish has had to wait for a quota
	claim      *clientid.Claim // nil unless ClaimClientID has succeeded
	cause      error           // see SetCloseCause
	active     bool            // the last read brought more than a heartbeat
	counted    bool            // the connection counts in account
	registered bool            // the connection counts in the Counters of its service
	unreported bool            // transport.ByPrefix has read input, which Receive has not reported
	unsent     bool            // see PrepareAnswer
	refused    bool            // see recordRefusal
	takenOver  bool            // another connection has claimed the client id

	// Out guards the fields below. Only the reader changes the first three, so it may read them without the lock.

	closingChannels bool // CloseChannels has begun: messages that one channel requeues must not go to the next
	channels        smallMap[amqp.ChannelID, *Channel]
	exclusive       queueSet
	confirmsDue     []*Publisher
	memory          budget.Reservation // for the connection and all its objects

	// Counts are the publishes that belong to no open Channel. A protocol that publishes without a Channel counts here.
	Counts PublishCounts
	// Sent is the same for the messages that were sent to the client.
	Sent int64

	// atomics
	reported  atomic.Bool // the collector has been notified that the statistics have changed
	published atomic.Bool // the client has tried to publish, so changes of the alarms concern it
	holding   atomic.Bool // held has bytes

	transactional atomic.Bool // the client has used a transaction

	throttledAt atomic.Uint32 // Seconds when a publish last had to wait for a quota
	pausedAt    atomic.Uint32 // Seconds when the reader last paused for that reason
}

// CloseTimeout is how long a client may take to answer the node's close, or to read its last output.
const CloseTimeout = 5 * time.Second

// The causes for which a Session ends by itself. Their texts are for the log.
var (
	ErrHungUp           = errors.New("client unexpectedly closed TCP connection")
	ErrHandshakeTimeout = errors.New("handshake timeout")
)

// Init prepares s, which h embeds, for a new connection. Call it in transport.Protocol's Open.
func (s *Session) Init(service *Service, c *transport.Conn, h Handler) {
	s.Conn, s.service, s.handler = c, service, h
}

// SetService replaces the Service of Init, for a protocol whose versions have different names. Call it before Login.
func (s *Session) SetService(service *Service) {
	s.Out.Lock() // the writer and the sweeper use the Service
	defer s.Out.Unlock()
	s.service = service
}

func (s *Session) session() *Session { return s }

// Start implements transport.Handler.
func (s *Session) Start(err error) {
	s.setName()
	s.unreported = s.In.Len() > 0
	if err != nil {
		s.RecordReadError(err)
		s.End(false)
	}
}

// Panicked implements transport.Handler.
func (s *Session) Panicked(p *panics.Panic) {
	if s.name == "" {
		s.setName()
	}
	s.service.Counters.Panics.Add(1)
	if stack := p.Stack(); s.ShouldLog(stack) {
		s.Log(slog.LevelError, "a bug in a parser has ended a connection: please report it", "error", p, "stack", stack)
	}
	s.cause = p
	s.handler.Abort()
}

func (s *Session) setName() {
	if s.user != nil { // see LocalClient
		s.Remote = &net.UnixAddr{Name: s.service.Broker.Node(), Net: "unix"}
		s.Local = s.Remote
	} else {
		s.name = s.Remote.String() + " -> " + s.Local.String()
	}
}

// Access returns the user's access to the vhost, by which a protocol changes definitions. User is nil before Login, and
// VHost before Open.
func (s *Session) Access() broker.Access {
	return broker.Access{VHost: s.vhost, User: s.user, Owner: s.handler}
}

// Receive reads once into In, or runs the pending interrupts. While the Handler's ReadPaused is true it waits instead
// of reading. Call Flush before Receive.
//
// After transport.ErrIdle, Serve must return; when Serve is called again, it must call Receive before it waits for
// anything else. After any other error the connection must End.
func (s *Session) Receive() error {
	if s.unreported {
		s.unreported = false
		return nil
	}
	if s.active { // before the read, so that a connection that waits for its turn has no buffer
		s.Pace()
	}
	s.pacer.Rest()
	if s.sender == nil {
		s.pacer = nil
	}
	s.active = false
	paused := s.handler.ReadPaused()
	if s.sender != nil && !s.throttled() {
		s.sender.Tokens().Release() // the client may send nothing for a long time
	}
	if paused {
		if s.throttled() {
			s.pausedAt.Store(s.Seconds())
			if s.ReadPaused() && s.ProbeHangUp() { // not for the Handler's own reasons, such as a held close
				s.hungUp() // the next reads reach the end of the input
				return nil
			}
		}
		s.AwaitInterrupt()
		s.MarkAlive()
		s.runInterrupts()
		return nil
	}
	var n int
	var err error
	if s.Established() && !s.Closing() {
		n, err = s.ReadOrPark()
	} else {
		n, err = s.Read()
	}
	switch {
	case n > 0:
		s.active = s.isActivity(n)
		if s.active {
			s.ownPacer().Begin(time.Duration(n / readBytesPerNanosecond))
		}
		return nil
	case err == transport.ErrIdle:
	case errors.Is(err, os.ErrDeadlineExceeded) && (s.Established() || s.Interrupted()):
		s.runInterrupts()
		return nil
	case !s.Closing() && s.throttled() && !s.HasHungUp(): // the next read fails again
		s.hungUp()
		return nil
	case !s.Closing():
		socket.WakeMonitor() // requeuing the deliveries may take long
		s.RecordReadError(err)
	}
	return err
}

// readBytesPerNanosecond is about the speed of a read. Its time cannot be measured, because it includes the wait.
const readBytesPerNanosecond = 2

// Pace lets other vhosts have the processor if the session's vhost has used its time slice, see fair.Scheduler. The
// reader's time counts from a read or a call of Pace, up to the next Flush or Receive. Receive calls Pace. A protocol
// calls it too where one read may cause milliseconds of work, and must hold no lock then.
func (s *Session) Pace() { s.ownPacer().Step() }

// ownPacer returns nil before Open. A session that waits for input keeps its Pacer only if its Sender shares it.
func (s *Session) ownPacer() *fair.Pacer {
	if s.pacer == nil && s.vhost != nil {
		s.pacer = new(s.Access().Pacer())
	}
	return s.pacer
}

// runInterrupts runs the pending interrupts and submits their effects.
func (s *Session) runInterrupts() {
	s.Pace()
	s.RunInterrupts()
	s.Flush()
}

// RecordReadError sets the close cause for an error of Read. Receive does that itself.
func (s *Session) RecordReadError(err error) {
	switch {
	case s.Interrupted() && !s.Established(): // the node is closing the connection
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.cause = ErrHandshakeTimeout
	case !transport.IsDisconnect(err) && !errors.Is(err, net.ErrClosed): // closed by the writer: the client is gone
		s.cause = err
	case s.ReadBytes() > 0: // else it is a load balancer's check of the port
		s.cause = ErrHungUp
	}
}

// SetCloseCause sets the reason that End logs; nil means an orderly close. Login, Open and Receive set their errors.
func (s *Session) SetCloseCause(cause error) { s.cause = cause }

// AddEvent collects an event that stores nothing, until the next Flush. See Admit for the others.
func (s *Session) AddEvent(q *queue.Queue, ev queue.Event) { s.ownSender().Add(q, ev) }

// ownSender returns the session's Sender. The Sender is made on first use, because it has most of a kilobyte.
func (s *Session) ownSender() *broker.Sender {
	if s.sender == nil {
		s.makeSender()
	}
	return s.sender
}

func (s *Session) makeSender() {
	s.sender = broker.NewSender(s.Access(), (*publishTap)(s))
	s.sender.Stop, s.sender.Pacer = s.ShuttingDown(), s.ownPacer()
	s.sender.Sections, s.sender.Broadcasts = s.service.spec.Sections, s.service.spec.Broadcasts
	// Any client may claim to be a link, and gains nothing by it.
	s.sender.Forwards = s.Product() == amqp.LinkProduct
}

// Flush adds the collected publishes to their confirm windows, and then submits all collected events to their queues.
// It may run the queues, and waits where an inbox is full.
func (s *Session) Flush() {
	for i, p := range s.unflushed {
		p.flush()
		s.unflushed[i] = nil
	}
	s.unflushed = s.unflushed[:0]
	s.grantPrefetch()
	s.pacer.Rest()
	if s.sender != nil {
		// A full inbox takes the events and makes the reader wait, and a user may have thousands of readers.
		bytes := s.sender.Collected() / uncountedEvents * uncountedEvents * submittedOverhead
		s.ChargeInput(bytes)
		s.sender.Flush()
		s.ChargeInput(-bytes)
	}
	if s.active {
		s.reportActivity()
	}
}

// PrepareAnswer prepares Out, which is locked, for frames that are written with the next FlushAnswers at the latest.
func (s *Session) PrepareAnswer() {
	s.Out.Prepare()
	s.unsent = true
}

// FlushAnswers submits the collected events, and then writes the answers. So an answer follows its effect.
func (s *Session) FlushAnswers() {
	s.Flush()
	if s.unsent {
		s.unsent = false
		s.Out.Flush()
	}
}

// Send sends complete frames, which it copies. It does not block. Any goroutine may call it while Out is not locked.
func (s *Session) Send(frames []byte) {
	if len(frames) == 0 {
		return
	}
	s.Out.Lock()
	s.Out.Prepare()
	s.Out.Buf = append(s.Out.Buf, frames...)
	s.Out.Unlock()
	s.Out.Flush()
}

// AnswerAhead calls answer and then effect. The answer precedes the deliveries that the effect triggers, because some
// clients take the next frame for their answer. But the answer is written only after the effect has been submitted to
// the queues, so another connection that acts on the answer is ordered after the effect.
func (s *Session) AnswerAhead(answer, effect func()) {
	s.Flush() // may wait for the disk; the steps below only wait for a queue that is paused or on another node
	s.Out.Cork()
	defer s.Out.Uncork()
	answer()
	effect()
	s.Flush()
}

// streamOutboxMax is the size of an outbox at which the readers of streams have to wait, in bytes. They often have
// gigabytes to read, and would otherwise all keep a full outbox, and a spare one, for as long as that takes.
const streamOutboxMax = 4 * transport.RoomStep

// Room returns how many bytes q may deliver now. If the result is 0, q is resumed when the outbox has room. The caller
// is q's runner, and has locked Out.
func (s *Session) Room(q *queue.Queue) int {
	if q != nil && q.Config().Type == queue.Stream {
		return s.Out.Room(q, streamOutboxMax)
	}
	return s.Out.Room(q, s.Out.Limit())
}

// Shutdown implements transport.Handler.
func (s *Session) Shutdown() { s.Close("shutdown") }

// ShutdownError returns the error that clients receive when the node closes their connections.
func ShutdownError() *amqp.Error {
	return amqp.Errorf(amqp.ConnectionForced, "broker forced connection closure with reason 'shutdown'")
}

// Close implements connection.Client: the reader calls the Handler's Disconnect.
func (s *Session) Close(reason string) {
	s.Interrupt(func() { s.handler.Disconnect(reason) })
	if !s.Closing() {
		s.CloseIn(CloseTimeout) // a reader that waits for a queue does not run the interrupt
	}
}

// Unregister removes the connection from the management API and from the limits on connections, as End does. Call it
// before the answer to a client's close: the client may then reconnect at once, even if only one connection is allowed.
func (s *Session) Unregister() {
	s.service.Broker.CloseClient(s.handler)
	if s.registered {
		s.registered = false
		s.service.Counters.Connections.Add(-1)
	}
	if s.counted {
		s.counted = false
		s.account.Remove(quota.Connection, 1)
	}
}

// End releases everything that the session holds, closes the socket, and logs the close. With flush, the client gets
// CloseTimeout to read the pending output. End is the reader's last call.
func (s *Session) End(flush bool) {
	if s.user != nil {
		s.user.OnExpiry(nil)
	}
	s.chargeHeld(-int(s.held.bytes))
	s.CloseChannels()
	s.ReleaseClientID()
	s.Out.Lock()
	s.memory.Resize(0)
	s.Out.Unlock()
	if flush {
		s.Socket().SetWriteDeadline(time.Now().Add(CloseTimeout))
	}
	s.Conn.End(flush)
	s.Unregister()
	s.closeAccount()
	if s.MissedHeartbeats() {
		s.cause = fmt.Errorf("missed heartbeats from client, timeout: %ds", s.Heartbeat/time.Second)
	}
	s.recordEnd()
	s.handler.LogClosed(s.loggedCause())
	// The sender refers to queues, and exclusive queues refer to their connection. Without this, each ended connection
	// could keep the previous one in memory.
	s.sender = nil
}
