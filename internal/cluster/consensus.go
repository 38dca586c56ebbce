package cluster

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// consensusTimeout is the limit for a request of the consensus group, including its answer.
const consensusTimeout = 10 * time.Second

// Consensus returns the transport for the consensus group. The transport has its own connections, so that heartbeats do
// not wait behind messages. A Net has only one such transport, even after the transport is closed.
//
// Addresses in the group's configuration are the same as server IDs: node IDs in the form of ID.String. So a node can
// change its network address, and a request never reaches another node that has taken over the address. The network
// addresses are those passed to Link.
func (n *Net) Consensus() *raft.NetworkTransport {
	streams := &consensusStreams{n: n, open: map[*consensusConn]struct{}{}}
	streams.ctx, streams.stop = context.WithCancel(context.Background())
	context.AfterFunc(n.ctx, func() { streams.Close() }) // closing the Net disconnects the node from the group too
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:                  streams,
		MaxPool:                 3,
		Timeout:                 consensusTimeout,
		Logger:                  LibraryLogger(n.options.Log, "raft"),
		MsgpackUseNewTimeFormat: true,
	})
}

// consensusStreams implements raft.StreamLayer. It keeps a list of open connections in order to close them, because the
// library does not close accepted connections, and reuses those that it has dialed.
type consensusStreams struct {
	n    *Net
	ctx  context.Context // ends with Close, and so do dials: raft's shutdown waits for them
	stop context.CancelFunc

	mu     sync.Mutex // guards the fields below
	open   map[*consensusConn]struct{}
	closed bool
}

type consensusConn struct {
	net.Conn
	s *consensusStreams
}

func (c *consensusConn) Close() error {
	c.s.mu.Lock()
	delete(c.s.open, c)
	c.s.mu.Unlock()
	return c.Conn.Close()
}

func (s *consensusStreams) add(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		conn.Close()
		return nil, net.ErrClosed
	}
	c := &consensusConn{conn, s}
	s.open[c] = struct{}{}
	return c, nil
}

func (s *consensusStreams) Accept() (net.Conn, error) { return s.add(s.n.consensus.Accept()) }
func (s *consensusStreams) Addr() net.Addr            { return nodeAddr(s.n.Self().Node) }

func (s *consensusStreams) Close() error {
	s.stop()
	s.n.consensus.close()
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	for c := range open {
		c.Conn.Close()
	}
	return nil
}

// A nodeAddr is a node's ID as a network address for the consensus group.
type nodeAddr ID

func (nodeAddr) Network() string  { return "node" }
func (a nodeAddr) String() string { return ID(a).String() }

func (s *consensusStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	var id ID
	if err := id.UnmarshalText([]byte(address)); err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(s.ctx, timeout)
	defer stop()
	conn, _, err := s.n.dialNode(ctx, id, forConsensus)
	return s.add(conn, err)
}

// A connQueue is a net.Listener for connections that have passed the handshake. It is for libraries that accept
// connections themselves.
type connQueue struct {
	conns chan net.Conn
	done  chan struct{}
	once  *sync.Once
}

func newConnQueue() connQueue {
	return connQueue{make(chan net.Conn), make(chan struct{}), new(sync.Once)}
}

// put waits until the connection is accepted. After a time limit put closes the connection, because then no component
// is running that would accept it.
func (i connQueue) put(c net.Conn) {
	late := time.NewTimer(handshakeTimeout)
	defer late.Stop()
	select {
	case i.conns <- c:
	case <-i.done:
		c.Close()
	case <-late.C:
		c.Close()
	}
}

func (i connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-i.conns:
		return c, nil
	case <-i.done:
		return nil, net.ErrClosed
	}
}

func (i connQueue) close() { i.once.Do(func() { close(i.done) }) }

// LibraryLogger returns a logger for hashicorp's libraries that writes to Warren's log.
func LibraryLogger(log *slog.Logger, name string) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: name, Level: hclog.Debug, DisableTime: true, Output: libraryLog{log.With("part", name), name},
	})
}

// libraryLog parses the lines written by hashicorp's libraries, "[LEVEL] name: text". Everything except errors is
// logged at level debug. So are errors about nodes that do not answer: the libraries repeat them every second, and
// other components report them once.
type libraryLog struct {
	log  *slog.Logger
	name string
}

// unanswered are parts of the libraries' messages about nodes that do not answer.
var unanswered = []string{
	"failed to make requestVote RPC", "failed to make requestPreVote RPC", "failed to heartbeat",
	"failed to appendEntries", "failed to contact", "failed to get previous log", "failed to pipeline",
	"Failed fallback", "Failed to send", "Push/Pull with", "Failed UDP ping", "failed to install snapshot",
	"use of closed network connection",
}

// received is a part of memberlist's messages about invalid packets. Anybody can send such packets, in any number.
const received = " from="

func (l libraryLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	level := slog.LevelDebug
	if rest, ok := strings.CutPrefix(text, "["); ok {
		if word, rest, ok := strings.Cut(rest, "]"); ok {
			text = strings.TrimPrefix(strings.TrimSpace(rest), l.name+": ")
			if (word == "ERR" || word == "ERROR") && !strings.Contains(text, received) &&
				!slices.ContainsFunc(unanswered, func(s string) bool { return strings.Contains(text, s) }) {
				level = slog.LevelError
			}
		}
	}
	l.log.Log(context.Background(), level, text)
	return len(line), nil
}
