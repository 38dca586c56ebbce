package rocketmq

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A conn is the state of one client connection.
type conn struct {
	protocol.Session

	// immutable
	srv     *Server
	life    context.Context // ends when the connection is closing
	endLife context.CancelFunc
	host    storeHost // set at the login

	// owned by the reader
	phase     phase
	gone      bool // nothing can be read any more
	login     login
	topics    topicCache
	ticker    *time.Timer // nil unless tick is due
	addresses addresses

	streams, coordinator lane
	backlog              int // bytes of the jobs in both lanes

	producer producer
	pulls    pulls
	commits  commits
	members  members

	unanswered unanswered // guarded by Out
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	opening phase = iota // before the login
	open
	closing // no request is handled any more
)

// Serve implements transport.Handler.
func (c *conn) Serve() {
	for c.phase != closing {
		switch err := c.Receive(); {
		case err == transport.ErrIdle:
			c.topics, c.producer.record = topicCache{}, recordbatch.Record{}
			return
		case err == nil:
			c.takeRequests()
			c.flushSoon()
		case c.phase == opening && c.ReadBytes() == 0 && errors.Is(err, os.ErrDeadlineExceeded):
			if c.logIn(new(command)) != nil { // the client has opened a connection that it will use later
				c.fail(nil)
			}
		default:
			c.phase, c.gone = closing, true
		}
		if c.phase != closing {
			c.Out.WaitRoom()
		}
	}
	c.end()
}

// flush submits what the reader has collected, and writes its answers.
func (c *conn) flush() {
	if c.commits.due {
		c.flushCommits()
	}
	c.FlushAnswers()
	c.producer.release()
	c.withhold(-c.producer.withheld)
	c.producer.withheld = 0
}

// takeRequests handles the requests that have arrived.
func (c *conn) takeRequests() {
	if c.In.Len() == 0 {
		return
	}
	r := commands.Get().(*command)
	defer r.release()
	for c.phase != closing && !c.ReadPaused() {
		frame, err := c.nextFrame(r)
		if frame == nil && err == nil {
			return
		}
		if err == nil {
			c.Pace()
			err = r.parse(frame)
		}
		if err != nil {
			c.fail(err)
		} else if !r.isAnswer { // the broker's requests need no answers
			c.handle(r)
		}
	}
}

// nextFrame consumes and returns the next frame; nil if it has not arrived whole. r is scratch memory.
func (c *conn) nextFrame(r *command) ([]byte, error) {
	prefix := c.In.Want(prefixSize)
	if prefix == nil {
		return nil, nil
	}
	size, header, err := cutPrefix(prefix)
	switch {
	case err != nil && c.phase == opening:
		return nil, c.turnAwayStranger(prefix, err)
	case err != nil:
		return nil, err
	case c.phase == opening && size > firstFrameMax && !c.login.expectsBody:
		head := c.In.Want(prefixSize + header)
		if head == nil {
			return nil, nil
		}
		if err := c.admitLarge(r, head, size); err != nil {
			return nil, err
		}
	}
	frame := c.In.Want(size)
	c.In.Skip(len(frame))
	return frame, nil
}

// turnAwayStranger returns the cause of the close for a client that may speak another protocol.
func (c *conn) turnAwayStranger(prefix []byte, err error) error {
	switch string(prefix[:4]) {
	case "AMQP":
		return errors.New("an AMQP client has connected to the port of RocketMQ's protocol")
	case "PRI ":
		const why = "this port serves RocketMQ's remoting protocol, and not gRPC: use rocketmq-client"
		c.Send(goAway(why))
		return errors.New(why)
	}
	return err
}

// goAway returns all that a server of HTTP/2 sends to refuse a client with a text. Spec: RFC 9113, 3.4 and 6.8.
func goAway(why string) []byte {
	const settingsType, goAwayType, protocolError = 4, 7, 1
	frame := func(b []byte, kind uint32, payload []byte) []byte {
		return append(append(be.AppendUint32(b, uint32(len(payload))<<8|kind), 0, 0, 0, 0, 0), payload...)
	}
	return frame(frame(nil, settingsType, nil), goAwayType, append(be.AppendUint64(nil, protocolError), why...))
}

// handlers has the requests that are served. A handler's error is the answer. Otherwise the handler answers, now or
// later. It must copy what it keeps of the request.
var handlers map[int32]func(*conn, *command) error

func init() { // the handlers refer to the table
	handlers = map[int32]func(*conn, *command) error{
		routeRequest: (*conn).route, createTopicRequest: (*conn).createTopic,

		sendRequest: (*conn).send, shortSendRequest: (*conn).send, batchRequest: (*conn).send,
		replyRequest: (*conn).reply, shortReplyRequest: (*conn).reply,
		endTransactionRequest: (*conn).endTransaction, sendBackRequest: (*conn).sendBack,

		pullRequest: (*conn).pull, litePullRequest: (*conn).pull, checkFilterRequest: (*conn).checkFilter,
		searchRequest: (*conn).findOffset, maxOffsetRequest: (*conn).findOffset, minOffsetRequest: (*conn).findOffset,
		queryOffsetRequest: (*conn).queryOffset, commitRequest: (*conn).commit,

		heartbeatRequest: (*conn).heartbeat, unregisterRequest: (*conn).unregister, membersRequest: (*conn).listMembers,
		lockRequest: (*conn).lock, unlockRequest: (*conn).unlock,
	}
}

func (c *conn) handle(r *command) {
	if !c.awaitCluster() {
		return
	}
	var err error
	if r.code != routeRequest || r.text("topic") != defaultTopic {
		err = c.authenticate(r)
	} else if c.phase == opening && c.login.refusal == nil {
		_ = c.logIn(r) // see route
	}
	if handler := handlers[r.code]; err == nil && handler != nil {
		err = handler(c, r)
	} else if err == nil {
		err = errUnserved(r.code)
	}
	if err != nil {
		c.refuse(r.call, err)
	}
}

func errUnserved(code int32) error {
	const queryAssignment, firstPop, lastPop = 400, 200050, 200159
	if code == queryAssignment || code >= firstPop && code <= lastPop {
		return refusef(notSupported, "Warren has no pop consumers: let the clients share the queues themselves")
	}
	return refusef(notSupported, "Warren does not serve the request %d: use mqctl in place of mqadmin", code)
}

// answer answers a request with the next flush.
func (c *conn) answer(to call, code int32, body []byte, fields ...pair) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.PrepareAnswer()
	c.appendAnswer(to, code, "", body, fields...)
}

// appendAnswer adds an answer to Out, which is locked and prepared.
func (c *conn) appendAnswer(to call, code int32, remark string, body []byte, fields ...pair) {
	if !to.oneWay && !c.Out.Dead() {
		c.Out.Buf = header{code, to.opaque, flagAnswer, remark}.appendFrame(c.Out.Buf, body, fields...)
	}
}

// refuse answers a request with an error, unless misleads. Any goroutine may call it.
func (c *conn) refuse(to call, err error) {
	code, remark := answerFor(err)
	c.srv.Counters.Errors[code].Add(1)
	unheard := to.oneWay || misleads(to, code)
	if unheard {
		c.Warn("RocketMQ request refused without an answer", remark, "request", to.code)
	}
	if isFault(to, code) && (c.login.done.Load() || err == errAnonymous) { // a failed login records itself
		c.RecordRefused("a request is refused", errors.New(remark))
	}
	if !unheard {
		c.Out.Lock()
		defer c.Out.Unlock()
		c.Out.Prepare()
		c.appendAnswer(to, code, remark, nil)
		c.Out.Wake()
	}
}

// misleads reports whether a client would skip messages after an error. Without an answer it tries again instead.
func misleads(to call, code int32) bool {
	switch to.code {
	case sendBackRequest: // the Go client 2.1.2 takes any answer for a success, and commits
		return true
	case queryOffsetRequest: // older clients take any error for noOffset, and begin at the end
		return code == notAvailable
	}
	return false
}

// isFault reports whether a refusal shows a mistake of the application, which operators should see.
func isFault(to call, code int32) bool {
	switch code {
	case notSupported, illegalMessage, noPermission, malformedFilter, invalidParameter:
		return true
	}
	return code == noTopic && to.code != routeRequest
}

// tell sends a request that needs no answer, unless the client is far behind. Any goroutine may call it.
func (c *conn) tell(code int32, body []byte, fields ...pair) {
	c.Out.Lock()
	defer c.Out.Unlock()
	if !c.Out.Dead() && c.Out.TakesReply(len(body)) {
		c.Out.Prepare()
		c.Out.Buf = header{code: code, flag: flagOneWay}.appendFrame(c.Out.Buf, body, fields...)
		c.Out.Wake()
	}
}

// awaitCluster waits for some seconds while the node is cut off from its cluster, and then closes the connection. The
// client then turns to another name server. The result is false if the connection is closing.
func (c *conn) awaitCluster() bool {
	if c.CutOff() {
		c.flush()
		if c.srv.Broker.AwaitRoutes() != nil {
			c.fail(errors.New("this node is cut off from its cluster"))
		}
	}
	return c.phase != closing
}

// tickSoon has tick called within groups.RenewEvery.
func (c *conn) tickSoon() {
	if c.ticker == nil && c.phase == open {
		c.ticker = time.AfterFunc(groups.RenewEvery, func() { c.Interrupt(c.tick) })
	}
}

// tick does the periodic work of a connection with members or cursors.
func (c *conn) tick() {
	c.ticker = nil
	if c.phase != open || !c.awaitCluster() || c.checkKey() != nil {
		return
	}
	c.renewMembers()
	c.sweepCursors()
	if len(c.members.joined)+len(c.members.lookedUp)+len(c.pulls.idle) > 0 {
		c.tickSoon()
	}
}

// fail closes the connection. cause is for the log.
func (c *conn) fail(cause error) {
	if c.phase != closing {
		c.SetCloseCause(cause)
		c.phase = closing
	}
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	c.phase, c.gone = closing, true
	c.backlog = 0 // the panic may have swallowed the ends of jobs
	c.end()
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) {
	if c.phase == open {
		c.Log(slog.LevelInfo, "forced close of a RocketMQ connection", "reason", reason)
	}
	c.fail(nil)
}

// LogClosed implements protocol.Handler. The protocol has no other way to leave than to hang up. A client whose login
// is refused stays until the handshake's timeout.
func (c *conn) LogClosed(cause error) {
	if cause == protocol.ErrHungUp || cause == protocol.ErrHandshakeTimeout {
		cause = c.login.refusal
	}
	c.Session.LogClosed(cause)
}

// end ends a closing connection. A client repeats its unanswered sends, so it first gets the answers that are near.
func (c *conn) end() {
	socket.WakeMonitor()
	c.endLife()
	c.endPulls()
	c.dropHeld()
	c.flushCommits()
	c.leaveGroups()
	c.flush()
	for c.backlog > 0 || !c.gone && c.awaitsAnswers() { // each has a deadline
		c.AwaitInterrupt()
		c.RunInterrupts()
		c.flush()
	}
	if c.ticker != nil {
		c.ticker.Stop()
	}
	c.closeCursors()
	c.addresses.close(c.srv.Broker)
	c.forgetUnanswered()
	c.Unregister()
	if !c.gone {
		c.Linger(func() bool { return false })
	}
	c.End(true)
}

// errClosing is the error of a request that the end of its connection has overtaken.
var errClosing = amqp.Errorf(amqp.ConnectionForced, "the connection is closing")
