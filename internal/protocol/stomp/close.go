package stomp

import (
	"net"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A farewell is the way in which a connection ends.
type farewell struct {
	fault      *fault // for an ERROR; nil if there is none
	receipt    string // of the frame that has ended the connection
	hasReceipt bool   // that frame is a DISCONNECT with a receipt
	hungUp     bool   // nothing can be read any more
	broken     bool   // nothing can be written either
	hurried    bool   // the node is closing the connection, and does not wait for queues
}

// How long the end of a connection waits for the confirms of its messages.
const (
	disconnectPatience = time.Minute               // for the receipt of DISCONNECT; a queue may need a new leader
	receiptPatience    = protocol.CloseTimeout / 2 // for the receipts before an ERROR, or before a hang-up
)

func (c *conn) close(f *farewell) { c.phase, c.farewell = closing, f }

// disconnect handles DISCONNECT.
func (c *conn) disconnect(f *frame) {
	id, ok := f.lookup("receipt")
	c.close(&farewell{receipt: strings.Clone(id), hasReceipt: ok})
}

// hangUp closes the connection after an error of Receive. A client that has only ended its output still gets receipts.
func (c *conn) hangUp(err error) {
	c.close(&farewell{hungUp: true, broken: !transport.IsDisconnect(err)})
}

// fail closes the connection with an ERROR.
func (c *conn) fail(err error) { c.failFrame(&frame{}, err) }

// failFrame is fail for an error that f has caused.
func (c *conn) failFrame(f *frame, err error) {
	if c.phase == closing {
		return
	}
	logged, ok := err.(loggedAs)
	if !ok {
		logged = loggedAs{faultOf(err), err}
	}
	c.SetCloseCause(logged.cause)
	c.close(&farewell{fault: logged.fault, receipt: strings.Clone(f.get("receipt"))})
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	c.hangUp(net.ErrClosed)
	c.end()
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) { c.force(amqp.Errorf(amqp.ConnectionForced, "%s", reason)) }

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() { c.Interrupt(func() { c.force(protocol.ShutdownError()) }) }

// force is fail on behalf of the node.
func (c *conn) force(err error) {
	if c.phase == closing {
		c.farewell.hurried = true
	}
	c.fail(err)
}

// Fail implements protocol.ChannelHandler.
func (c *conn) Fail(e *amqp.Error) { c.fail(e) }

// RevokeConsumer implements protocol.Handler.
func (c *conn) RevokeConsumer(_ *protocol.Consumer, refusal *amqp.Error) { c.fail(refusal) }

// end ends a closing connection. The last frame follows all effects, so the client may connect again at once.
func (c *conn) end() {
	socket.WakeMonitor() // requeuing may take long
	c.held.Drop(&c.Session, nil)
	c.abortAll()
	c.Flush()
	bye := c.farewell
	confirmed := bye.broken || c.awaitConfirms()
	c.CloseChannels()
	c.Unregister()
	c.Out.Lock()
	refused, refusedReceipt := c.receipts.refused, c.receipts.refusedID
	c.Out.Unlock()
	switch {
	case refused: // before any other fault, because its frame was earlier
		bye.fault, bye.receipt = errRefused, refusedReceipt
		c.SetCloseCause(errRefused)
	case bye.hasReceipt && !confirmed:
		bye.fault = faultf(messagesUnconfirmed, "a queue has not confirmed a message in time; it may still be stored")
		c.SetCloseCause(bye.fault)
	}
	if bye.fault != nil {
		c.Send(c.version.appendError(nil, bye.fault, bye.receipt))
	} else if bye.hasReceipt {
		c.Send(c.version.appendReceipt(nil, bye.receipt))
	}
	if !bye.hungUp {
		c.Linger(func() bool { return bye.hurried })
	}
	c.End(!bye.broken)
}

// awaitConfirms waits for the confirms on which a receipt depends, and reports whether they have come.
func (c *conn) awaitConfirms() bool {
	bye, patience := c.farewell, receiptPatience
	if bye.hasReceipt {
		patience = disconnectPatience
	}
	for began := time.Now(); ; c.RunInterrupts() {
		c.Out.Lock()
		r := &c.receipts
		waits := !r.refused && (r.waiting.Len() > 0 || bye.hasReceipt && r.confirmed < c.published)
		dead := c.Out.Dead()
		r.awaited = waits
		c.Out.Unlock()
		if !waits || dead || bye.hurried || time.Since(began) > patience {
			return !waits
		}
		c.cancelAll() // a client that is leaving may lose messages that need no acknowledgement
		c.AwaitInterrupt()
	}
}
