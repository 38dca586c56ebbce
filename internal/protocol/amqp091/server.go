package amqp091

import (
	"log/slog"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	InitialFrameMax int           // bytes, before the login
	Heartbeat       time.Duration // offered; 0: none
	FrameMax        uint32        // bytes, offered; 0: no limit
}

var spec = protocol.Spec{
	Protocol:  connection.Protocol{Name: "AMQP 0-9-1", Term: "{0,9,1}", Label: totals.LabelAMQP},
	ShortName: "amqp", Heartbeat: string(amqp.AppendHeartbeat(nil)), LoginEventsIgnoreProxy: true,
}

// A Server implements AMQP 0-9-1 for the clients that a transport.Server accepts.
type Server struct {
	service         *protocol.Service
	opt             Options
	log, channelLog *slog.Logger // categories "connection" and "channel"
}

func init() {
	plugin.Register(&plugin.Plugin{Name: config.AMQPName, Start: func(n plugin.Node) plugin.Server {
		c := n.Config
		return plugin.Server{Protocol: New(n.Env, Options{c.InitialFrameMax, c.Heartbeat, c.FrameMax})}
	}})
}

// New creates a Server.
func New(env *protocol.Env, opt Options) *Server {
	return &Server{
		service: env.NewService(spec), opt: opt,
		log: env.Log.With("category", "connection"), channelLog: env.Log.With("category", "channel"),
	}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}
