package rabbitstream

import (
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
	config.Stream
	Directory protocol.Directory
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
	return plugin.Server{Protocol: &Server{n.NewService(spec), options{n.Config.Stream, n.Directory}}}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s, deliverVersion: 1}
	c.Init(s.service, tc, c)
	c.FrameMax = initialFrameMax
	return c
}
