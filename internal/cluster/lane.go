package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// Some calls between nodes must arrive in time, above all renewals of leases. On the link they would wait behind up to
// 32 MiB of messages, or behind a single large one. Therefore each link has a lane: a second connection, for short
// calls and their answers. The end that dials the link also dials the lane. The lane ends with the link, and is
// invisible to the Handler. While there is no lane, calls use the link.

// maxShort is the maximum size of a question on the lane, in bytes.
const maxShort = 64 << 10

// A laneHandler is the Handler of a lane. It passes on calls only.
type laneHandler struct{ Handler }

func (laneHandler) Linked(Identity)                         {}
func (laneHandler) Unlinked(Identity, error)                {}
func (laneHandler) Received(ID, Kind, []byte, *amqp.Buffer) {}

// forCall returns the connection for a question: the lane or the link itself.
func (l *link) forCall(body []byte) *link {
	if lane := l.lane.Load(); lane != nil && len(body) <= maxShort {
		return lane
	}
	return l
}

// runLane uses conn as the link's lane until one of them breaks.
func (l *link) runLane(conn net.Conn) {
	lane := newLink(l.peer, conn, laneHandler{l.handler}, l.limit)
	if old := l.lane.Swap(lane); old != nil {
		old.end(errors.New("the other node has connected again"))
	}
	if l.ctx.Err() != nil { // link.end may have missed the new lane
		lane.end(l.why)
	}
	lane.run(func() { l.lane.CompareAndSwap(lane, nil) })
}

// waitBeat waits for a heartbeat, with which the other end reports that it has the link too.
func waitBeat(conn net.Conn) error {
	conn.SetReadDeadline(time.Now().Add(greetingTimeout))
	_, err := io.ReadFull(conn, make([]byte, headerSize))
	return err
}

// keepLane keeps a link's lane connected. ctx ends with the link.
func (n *Net) keepLane(ctx context.Context, l *link) {
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, lastPause) {
		conn, who, err := n.reach(ctx, l.peer.Node, forCalls)
		switch {
		case err != nil:
			n.options.Log.Debug("no side lane for a cluster link", "node", l.peer.Node.String(), "error", err)
		case who.Is(l.peer) && waitBeat(conn) == nil:
			l.runLane(conn)
		default:
			conn.Close()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}
