package rabbitstream

import (
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	Directory Directory

	FrameMax  uint32        // bytes, offered; 0: as much as the largest message needs
	Heartbeat time.Duration // offered; 0: none

	// Credits is the number of unconfirmed entries at which a connection is no longer read. It is read again when
	// Unblock of them are confirmed.
	Credits, Unblock int
	// VerifyChecksums makes the node read and check every chunk that it delivers, instead of using sendfile.
	VerifyChecksums bool
}

// A Directory tells clients where the nodes of the cluster are. The addresses depend on how the client c has
// connected. Any goroutine may call its methods, which do not wait.
type Directory interface {
	// Self returns the address of this node.
	Self(c *transport.Conn) protocol.Address
	// Locate returns the leader of a stream, and the other nodes that are up and have a current copy. ok is false if
	// the stream has no leader now.
	Locate(q *broker.Queue, c *transport.Conn) (leader protocol.Address, ok bool, replicas []protocol.Address)
}

var spec = protocol.Spec{
	Protocol:  broker.Protocol{Name: "stream", Term: "stream", Label: broker.LabelStream},
	ShortName: "stream", Heartbeat: string(wire.Begin(nil, wire.Heartbeat).End()),
}

// A Server implements the stream protocol for the clients that a transport.Server accepts.
type Server struct {
	service *protocol.Service
	opt     Options
}

// New creates a Server.
func New(env *protocol.Env, opt Options) *Server {
	return &Server{service: env.NewService(spec), opt: opt}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s, deliverVersion: 1}
	c.Init(s.service, tc, c)
	c.FrameMax = initialFrameMax
	return c
}
