package rabbitstream

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/transport"
)

// options configure a Server.
type options struct {
	Directory protocol.Directory

	FrameMax  uint32        // bytes, offered; 0: as much as the largest message needs
	Heartbeat time.Duration // offered; 0: none

	// Credits is the number of unconfirmed entries at which a connection is no longer read. It is read again when
	// Unblock of them are confirmed.
	Credits, Unblock int
	// VerifyChecksums makes the node read and check every chunk that it delivers, instead of using sendfile.
	VerifyChecksums bool
}

var spec = protocol.Spec{
	Protocol:  connection.Protocol{Name: "stream", Term: "stream", Label: totals.LabelStream},
	ShortName: "stream", Heartbeat: string(wire.Begin(nil, wire.Heartbeat).End()),
}

// A Server implements the stream protocol for the clients that a transport.Server accepts.
type Server struct {
	service *protocol.Service
	opt     options
}

func init() { plugin.Register(&plugin.Plugin{Name: config.StreamName, Start: start}) }

func start(n plugin.Node) plugin.Server {
	c := &n.Config.Stream
	return plugin.Server{Protocol: &Server{service: n.NewService(spec), opt: options{
		Directory: n.Directory, FrameMax: c.FrameMax, Heartbeat: c.Heartbeat,
		Credits: c.Credits, Unblock: min(c.Unblock, c.Credits), VerifyChecksums: c.VerifyChecksums,
	}}}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s, deliverVersion: 1}
	c.Init(s.service, tc, c)
	c.FrameMax = initialFrameMax
	return c
}
