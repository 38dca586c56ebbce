package amqp1

import (
	"net"
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	InitialFrameMax int           // bytes, before the login
	FrameMax        uint32        // bytes; 0: frameMaxLimit
	IdleTimeout     time.Duration // without input, after which a client is disconnected; 0: none
	SessionMax      int           // for each connection, from 1 to 65535
	LinkMax         int           // for each session, at least 1
	DefaultVHost    string        // for a client whose hostname names none

	// Members returns the node that leads a queue, and all nodes that have the queue.
	Members func(*broker.Queue) (leader string, members []string)
}

// Version is the version of RabbitMQ that the broker claims to be on this protocol. RabbitMQ's clients refuse an older
// version, or switch filters and direct reply-to off.
const Version = "4.2.5"

// frameMaxLimit is the size of the largest frame if the settings have no limit, in bytes.
const frameMaxLimit = 1 << 20

var spec = protocol.Spec{
	Protocol:  broker.Protocol{Name: "AMQP 1-0", Term: "{1,0}", Label: broker.LabelAMQP10},
	ShortName: "AMQP 1.0", Heartbeat: amqp10.EmptyFrame, Anonymous: true, Sections: true,
}

// A Server implements AMQP 1.0 for the clients that a transport.Server accepts.
type Server struct {
	service *protocol.Service
	opt     Options
}

// New creates a Server.
func New(env *protocol.Env, opt Options) *Server {
	if opt.FrameMax == 0 {
		opt.FrameMax = frameMaxLimit
	}
	opt.SessionMax = min(opt.SessionMax, 1<<16-1) // a protocol.Channel cannot have the number 0
	return &Server{service: env.NewService(spec), opt: opt}
}

// Beside returns a protocol that passes the clients of AMQP 1.0 to s, and all others to other.
func (s *Server) Beside(other transport.Protocol) transport.Protocol {
	return transport.ByPrefix(other, map[string]transport.Protocol{amqp10.SASLHeader: s, amqp10.ProtocolHeader: s})
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}

// Join creates an in-process connection and returns the client's end and the connection's name. The client is logged in
// as user, whatever credentials it sends. The caller speaks AMQP 1.0 on nc and must close it.
func (s *Server) Join(user *auth.Session) (nc net.Conn, name string, err error) {
	client := protocol.LocalClient{Protocol: s, User: user}
	nc, err = s.service.Transport.ConnectInProcess(&client)
	return nc, client.Name, err
}
