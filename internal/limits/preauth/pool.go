// Package preauth limits the sockets whose clients have not logged in: their number, their input and their memory.
// internal/node has one Pool for all its ports; internal/transport, internal/cluster and the HTTP servers (see
// LimitServer) add each socket that they accept, and release it after the login. The package knows no protocol, and the
// ports keep their own timeouts.
//
// There is no limit for each address, because thousands of honest clients may share a load balancer's. A full Pool does
// not refuse new clients either: they wait in the system's backlog, while the Pool closes sockets that have stalled.
// So clients that do their part get in, and idle sockets hold their place only while nobody else needs it.
//
// The memory of all these sockets is charged to one budget. A full Pool also closes the sockets whose logins are being
// delayed after wrong passwords. An HTTP request leaves the Pool when its user has a free slot (internal/mgmt/rest).
package preauth

import (
	"container/list"
	"errors"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/observability/lograte"
)

// A Pool holds the sockets of a node that have not logged in. Any goroutine may use it.
type Pool struct {
	// immutable
	log        *slog.Logger
	socketsMax int

	mu      sync.Mutex         // guards the fields below, and those of the Pool's ports and sockets that say so
	memory  budget.Reservation // for the sockets
	sockets list.List          // of *Conn, the oldest first
	ports   map[*Port]struct{} // that have sockets

	// After a search for stalled sockets that has not found enough, the next one is not worth its cost before these.
	nextSearch, nextInputSearch time.Time
}

// MemoryMax is the largest budget, in bytes. It is enough for about 4,000 sockets with TLS.
const MemoryMax = 512 << 20

// The estimate of a socket's memory, in bytes.
const (
	socketBytes = 16 << 10 // goroutines, buffers and state
	tlsBytes    = 32 << 10 // in addition
	// inputWeight is the memory for a byte of input. A table or a list of headers with tiny entries takes that much
	// when it is parsed.
	inputWeight = 16
	freeInput   = 512       // is part of socketBytes
	freeBuffer  = 4 << 10   // likewise
	keptInput   = 128 << 10 // no protocol keeps more before the login

	// tlsInput is the input of a usual TLS handshake and login. It comes in several steps, so it is charged in advance.
	// Otherwise a Pool full of honest clients would have room for the first step of each, and for the last of none.
	tlsInput = 3 << 10
)

// When a socket counts as stalled.
const (
	// quietAfter is the time without input or output. A machine that opens thousands of connections at once can take
	// seconds to answer.
	quietAfter = 3 * time.Second
	slowAfter  = 6 * time.Second // in total, so that a byte now and then does not help

	// A few sockets with largeCharge bytes fill the Pool, and each round of them delays all other clients.
	largeCharge     = 256 << 10
	largeQuietAfter = time.Second
)

const (
	// reservedSockets is the number of sockets that each port accepts even if the Pool is full. So a flood at one port
	// keeps neither health checks nor other nodes out.
	reservedSockets = 32
	// retryEvery is the interval in which a socket that waits for room looks again.
	retryEvery = 25 * time.Millisecond
	waitMax    = 10 * time.Second // for room for input
)

// The reasons for which a socket is closed.
var (
	ErrStalled = errors.New("closed before the login: the client has stalled, and other clients need the room")
	ErrDelayed = errors.New("closed before the login: the client is being delayed, and other clients need the room")
	ErrNoRoom  = errors.New("closed before the login: there is no room for the client's input")
	ErrInput   = errors.New("closed before the login: the client has sent too many bytes")
)

// NewPool returns a Pool with the largest budget. Its sockets take at most a quarter of the process's file descriptors.
func NewPool(log *slog.Logger) *Pool {
	files := syscall.Rlimit{Cur: 1024}
	syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // after an error the usual limit applies
	own := budget.NewBranch("preauth", budget.Whole, log)
	own.SetLimit(MemoryMax)
	return &Pool{log: log, socketsMax: int(min(files.Cur, 1<<20) / 4), ports: map[*Port]struct{}{},
		memory: budget.Reservation{Account: own.NewAccount("node", "")}}
}

// SetAccount moves the sockets' charges to an account, which bounds them from now on.
func (p *Pool) SetAccount(a *budget.Account) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.memory.Account.Add(-p.memory.Bytes())
	a.Add(p.memory.Bytes())
	p.memory.Account = a
}

// A Port stands for the listeners of one service.
type Port struct {
	// immutable
	pool     *Pool
	name     string
	inputMax int64

	// guarded by pool.mu
	sockets int
	delayed [delays]list.List // of *Conn, the oldest first

	warnings lograte.Limiter[string] // by message
}

// NewPort returns a Port that is called name in the log. Its clients may send inputMax bytes before they log in.
func (p *Pool) NewPort(name string, inputMax int) *Port {
	return &Port{pool: p, name: name, inputMax: int64(inputMax)}
}

// Add adds an accepted socket; secure says whether TLS will run on it. While the Pool is full, Add waits. If stop is
// closed first, Add closes nc and returns nil. The caller must Release the result.
func (p *Port) Add(nc net.Conn, secure bool, stop <-chan struct{}) *Conn {
	c := &Conn{Conn: nc, port: p, base: socketBytes, prepaid: freeInput}
	if secure {
		c.base += tlsBytes + inputWeight*tlsInput
		c.prepaid += tlsInput
	}
	pool := p.pool
	// The last quarter of the budget is for the input of the sockets that are in the Pool.
	fits := func() bool {
		return p.sockets < reservedSockets ||
			pool.sockets.Len() < pool.socketsMax && pool.memory.Bytes()+c.base <= pool.memory.Account.Share()/4*3
	}
	for first := true; !pool.tryWithRoom(nil, fits, c.enter); first = false {
		if first {
			p.Warn("new clients wait: too many sockets have not logged in", nc.RemoteAddr())
		}
		if !pulse.Sleep(stop, retryEvery) {
			nc.Close()
			return nil
		}
	}
	return c
}

// CloseStalled closes one stalled or delayed socket of this port, and reports whether there was one. It is for a caller
// with a limit of its own.
func (p *Port) CloseStalled() bool {
	p.pool.mu.Lock()
	before := p.sockets
	stalled := p.pool.makeRoom(p, nil, func() bool { return p.sockets < before })
	p.pool.mu.Unlock()
	closeRemoved(stalled)
	return stalled != nil
}

// tryWithRoom closes sockets until fits is true, and then calls take. It reports whether it has. Both functions are
// called with p.mu held. asker is as for Conn.stalled.
func (p *Pool) tryWithRoom(asker *Conn, fits func() bool, take func()) bool {
	p.mu.Lock()
	var stalled []*Conn
	if !fits() {
		stalled = p.makeRoom(nil, asker, fits)
	}
	ok := fits()
	if ok {
		take()
	}
	p.mu.Unlock()
	closeRemoved(stalled)
	return ok
}

// makeRoom removes delayed and stalled sockets until enough is true, and returns them. Unless only is nil, it removes
// only the sockets of that port. p.mu is held.
func (p *Pool) makeRoom(only *Port, asker *Conn, enough func() bool) []*Conn {
	removed := p.removeDelayed(nil, Refusal, only, enough)
	if !enough() {
		removed = append(removed, p.removeStalled(only, asker, enough)...)
	}
	return p.removeDelayed(removed, Admission, only, enough)
}

// removeStalled removes stalled sockets, the oldest first, until enough is true. Unless only is nil, it removes only
// the sockets of that port. p.mu is held.
func (p *Pool) removeStalled(only *Port, asker *Conn, enough func() bool) (removed []*Conn) {
	now := time.Now()
	// Input has a turn of its own: the acceptors would take all turns, and they close no socket that waits for room.
	next := &p.nextSearch
	if asker != nil {
		next = &p.nextInputSearch
	}
	if now.Before(*next) {
		return nil
	}
	for e := p.sockets.Front(); e != nil; {
		c := e.Value.(*Conn)
		e = e.Next()
		if (only == nil || c.port == only) && c.stalled(now, asker) {
			c.leave(ErrStalled)
			removed = append(removed, c)
			if enough() {
				return removed
			}
		}
	}
	*next = now.Add(retryEvery)
	return removed
}

// closeRemoved closes the result of makeRoom.
func closeRemoved(sockets []*Conn) {
	for _, c := range sockets {
		c.abort(c.err) // does not change once it is set
	}
}

// Warn logs that a limit has hit the client at peer. message must be a constant, and is logged once a minute.
func (p *Port) Warn(message string, peer net.Addr) {
	if skipped, ok := p.warnings.Allow(message); ok {
		p.pool.log.Warn(message, append([]any{"port", p.name, "peer", peer.String()}, skipped...)...)
	}
}
