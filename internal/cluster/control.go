package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Some calls between nodes must arrive in time, above all renewals of leases. On the link they would wait behind up to
// 32 MiB of messages. So each link has a control connection, for short calls and their responses. The end that dials
// the link also dials the control connection. The control connection ends with the link, and is invisible to the
// Handler. Without a control connection, calls use the link.

// maxShort is the maximum size of a request on the control connection, in bytes.
const maxShort = 64 << 10

// A controlHandler is the Handler of a control connection. It passes on calls only.
type controlHandler struct{ Handler }

func (controlHandler) Linked(Identity)                         {}
func (controlHandler) Unlinked(Identity, error)                {}
func (controlHandler) Received(ID, Kind, []byte, *amqp.Buffer) {}

// forCall returns the connection for a request: the control connection or the link itself.
func (l *link) forCall(body []byte) *link {
	if control := l.control.Load(); control != nil && len(body) <= maxShort {
		return control
	}
	return l
}

// runControl uses conn as the link's control connection until either breaks.
func (l *link) runControl(conn net.Conn) {
	control := newLink(l.peer, conn, controlHandler{l.handler}, l.limit)
	if old := l.control.Swap(control); old != nil {
		old.end(errors.New("the other node has connected again"))
	}
	if l.ctx.Err() != nil { // link.end may have missed the new control connection
		control.end(l.why)
	}
	control.run(func() { l.control.CompareAndSwap(control, nil) })
}

// waitHeartbeat waits for a heartbeat, with which the other end reports that it has the link too.
func waitHeartbeat(conn net.Conn) error {
	conn.SetReadDeadline(time.Now().Add(handshakeTimeout))
	_, err := io.ReadFull(conn, make([]byte, headerSize))
	return err
}

// keepControl keeps a link's control connection connected. ctx ends with the link.
func (n *Net) keepControl(ctx context.Context, l *link) {
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, lastPause) {
		conn, who, err := n.dialNode(ctx, l.peer.Node, forControl)
		switch {
		case err != nil:
			n.options.Log.Debug("no control connection for a cluster link", "node", l.peer.Node.String(), "error", err)
		case who.Is(l.peer) && waitHeartbeat(conn) == nil:
			l.runControl(conn)
		default:
			conn.Close()
		}
		pulse.Sleep(ctx.Done(), pause)
	}
}
