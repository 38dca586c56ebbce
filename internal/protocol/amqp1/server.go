package amqp1

import (
	"cmp"
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/amqp1/settings"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/transport"
)

func init() { plugin.Register(&plugin.Plugin{Name: settings.Name, Start: start}) }

// options configure a Server.
type options struct {
	settings.Config
	InitialFrameMax int           // bytes, before the login
	FrameMax        uint32        // bytes
	IdleTimeout     time.Duration // without input, after which a client is disconnected; 0: none
	Directory       protocol.Directory
}

// Version is the version of RabbitMQ that the broker claims to be on this protocol. RabbitMQ's clients refuse an older
// version, or switch filters and direct reply-to off.
const Version = "4.2.5"

// frameMaxLimit is the size of the largest frame if the settings have no limit, in bytes.
const frameMaxLimit = 1 << 20

var spec = protocol.Spec{
	Protocol:  connection.Protocol{Name: "AMQP 1-0", Term: "{1,0}", Label: "amqp10"},
	ShortName: "AMQP 1.0", Heartbeat: amqp10.EmptyFrame, Anonymous: true, Sections: true,
}

// A Server implements AMQP 1.0 for the clients that a transport.Server accepts.
type Server struct {
	service *protocol.Service
	opt     options
}

func start(n plugin.Node) plugin.Server {
	c := n.Config
	opt := options{*settings.Of(c), c.InitialFrameMax, cmp.Or(c.FrameMax, frameMaxLimit), c.Heartbeat, n.Directory}
	return plugin.Server{
		Protocol: &Server{service: n.NewService(spec), opt: opt},
		Headers:  []string{amqp10.SASLHeader, amqp10.ProtocolHeader}, WebSocket: webSocket,
	}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}
