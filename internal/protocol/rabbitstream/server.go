package rabbitstream

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	Broker    *broker.Broker
	Users     *auth.Store
	Log       *slog.Logger
	Directory Directory

	Product, Version string // as clients see them; they switch features on by the version

	FrameMax       uint32        // bytes, offered; 0: as much as the largest message needs
	Heartbeat      time.Duration // offered; 0: none
	MaxMessageSize int64         // bytes

	// Credits is the number of unconfirmed entries at which a connection is no longer read. It is read again when
	// Unblock of them are confirmed.
	Credits, Unblock int
	// VerifyChecksums makes the node read and check every chunk that it delivers, instead of using sendfile.
	VerifyChecksums bool
}

// An Address is the place at which clients can reach a node.
type Address struct {
	Host string
	Port int
}

// A Directory tells clients where the nodes of the cluster are. The addresses depend on how the client c has
// connected. Any goroutine may call its methods, which do not wait.
type Directory interface {
	// Self returns the address of this node.
	Self(c *transport.Conn) Address
	// Locate returns the leader of a stream, and the other nodes that are up and have a current copy. ok is false if
	// the stream has no leader now.
	Locate(q *broker.Queue, c *transport.Conn) (leader Address, ok bool, replicas []Address)
}

// A Server implements the stream protocol for the clients that a transport.Server accepts.
type Server struct {
	opt  Options
	log  *slog.Logger // category "connection"
	held atomic.Int64 // bytes that connections hold back during an alarm
}

// New creates a Server.
func New(opt Options) *Server {
	return &Server{opt: opt, log: opt.Log.With("category", "connection")}
}

// Open implements transport.Protocol.
func (s *Server) Open(fc *transport.Conn) transport.Handler {
	return &conn{Conn: fc, srv: s, wake: make(chan struct{}, 1), frameMax: initialFrameMax, deliverVersion: 1}
}
