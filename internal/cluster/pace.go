package cluster

import (
	"errors"
	"net"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// On a slow line TCP sends more than the line can carry, until routers drop packets. The excess waits in the routers'
// queues. So does all other traffic on the line, such as heartbeats of the consensus group and renewals of leases.
// Therefore a link that saturates its line limits its unacknowledged data, so that the other traffic still arrives in
// time. The link's remaining data waits in its own buffer.

const (
	// maxRTT is the round-trip time above which a link reduces its rate. The consensus group's leader steps down
	// after 600 ms without an answer.
	maxRTT = 300 * time.Millisecond

	minInFlight = 16 << 10 // lower bound for the limit in bytes, as others may be saturating the line
	maxInFlight = 8 << 20  // limit in bytes above which a link is unlimited again

	pieceSize       = 128 << 10             // maximum size of a write, in bytes
	keepAliveBytes  = 1 << 10               // bytes written in place of a heartbeat while the limit is reached
	clockEveryBytes = 32 << 10              // between two readings of the clock, which small writes cannot afford
	paceEvery       = 50 * time.Millisecond // between two adjustments of the limit; at least a round trip
	paceAgain       = 5 * time.Millisecond  // between two checks whether the limit allows more data
)

// A pacer writes to a connection no faster than its line can carry. It belongs to the link's writer.
type pacer struct {
	conn  net.Conn
	tcp   tcpInfo
	ended <-chan struct{} // closed before the connection

	limit  int       // maximum of unacknowledged bytes; 0: as many as TCP sends
	unseen int       // bytes written since the clock was last read
	held   bool      // the limit has delayed a write since the last adjustment
	next   time.Time // time of the next adjustment
	piece  net.Buffers
}

func newPacer(conn net.Conn, ended <-chan struct{}) *pacer {
	return &pacer{conn: conn, tcp: tcpInfoOf(conn), ended: ended}
}

// write writes all of v, and modifies v.
func (p *pacer) write(v net.Buffers) error {
	size := 0
	for _, part := range v {
		size += len(part)
	}
	for size > 0 {
		n := p.room(size)
		size -= n
		p.piece = p.piece[:0]
		for n > 0 {
			part := v[0][:min(n, len(v[0]))]
			n -= len(part)
			if len(part) < len(v[0]) {
				v[0] = v[0][len(part):]
			} else {
				v = v[1:]
			}
			p.piece = append(p.piece, part)
		}
		if err := p.writePiece(); err != nil {
			return err
		}
	}
	return nil
}

// writePiece writes p.piece with one system call, unless the socket's buffer is full.
func (p *pacer) writePiece() error {
	below := rawConnOf(p.conn)
	if below == nil {
		piece := p.piece // a copy, because WriteTo consumes it
		_, err := piece.WriteTo(p.conn)
		return err
	}
	below.gather()
	for _, part := range p.piece {
		if _, err := p.conn.Write(part); err != nil {
			return errors.Join(err, below.flush())
		}
	}
	return below.flush()
}

// passes reports whether a write of size bytes will neither wait for the limit nor adjust it.
func (p *pacer) passes(size int) bool { return p.limit == 0 && p.unseen+size < clockEveryBytes }

// room returns how many of size bytes may be written now. It waits until the limit allows some, but returns early
// enough for the other end not to miss heartbeats.
func (p *pacer) room(size int) int {
	size = min(size, pieceSize)
	if p.passes(size) {
		p.unseen += size
		return size
	}
	p.unseen = 0
	began := time.Now()
	for now := began; ; now = time.Now() {
		if now.After(p.next) {
			rtt := p.tcp.rtt()
			p.adjust(rtt, p.tcp.inFlight)
			p.next = now.Add(max(rtt, paceEvery))
		}
		if p.limit == 0 {
			return size
		}
		if free := p.limit - p.tcp.inFlight(); free >= min(size, p.limit/4) { // avoids a packet for every few bytes
			return min(size, free)
		}
		if now.Sub(began) > heartbeatEvery {
			return min(size, keepAliveBytes)
		}
		p.held = true
		if !pulse.Sleep(p.ended, paceAgain) {
			return size
		}
	}
}

// adjust updates the limit from the current round-trip time. Above maxRTT the limit falls in proportion, as the queue
// on the line does. Otherwise the limit grows in steps, so that several links converge on equal shares.
func (p *pacer) adjust(rtt time.Duration, inFlight func() int) {
	switch {
	case rtt > maxRTT:
		if p.limit == 0 {
			p.limit = inFlight()
		}
		p.limit = max(int(int64(p.limit)*int64(maxRTT)/int64(min(rtt, 2*maxRTT))), minInFlight)
	case !p.held:
		return
	case rtt < maxRTT/4:
		p.limit *= 2
	default:
		p.limit += p.limit/16 + 2<<10
	}
	p.held = false
	if p.limit > maxInFlight {
		p.limit = 0
	}
}
