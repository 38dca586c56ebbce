package stomp

import (
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	jsonview "github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/protocol/stomp/settings"
	"github.com/warrenmq/warren/internal/transport"
)

func init() {
	route := rest.Get("stomp/connections", rest.Management, clients.ListOf(writeConnection))
	routes := func(*messages.API) []rest.Route { return []rest.Route{route} }
	plugin.Register(&plugin.Plugin{Name: "stomp", Start: start, API: mgmt.Extension{Routes: routes}})
}

// writeConnection writes the further members of a connection, which have the names of the columns of RabbitMQ's
// command.
func writeConnection(e *jsonview.Encoder, c *conn) {
	e.String("session_id", c.sessionID)
	e.String("version", c.version.String())
	e.Bool("implicit_connect", c.implicit)
}

// A Server implements STOMP for the clients that a transport.Server accepts.
type Server struct {
	env      *protocol.Env
	services [len(versionNames)]*protocol.Service // by version
	opt      settings.Config
}

// webSocket is STOMP's binding to WebSocket.
var webSocket = transport.Subprotocol{
	Names: []string{"v12.stomp", "v11.stomp", "v10.stomp"}, Text: true, FrameSize: frameSize,
}

func start(n plugin.Node) plugin.Server {
	s := &Server{env: n.Env, opt: *settings.Of(n.Config)}
	for v, name := range versionNames {
		p := connection.Protocol{Name: "STOMP " + name, Term: `{'STOMP',"` + name + `"}`, Label: "stomp"}
		s.services[v] = n.NewService(protocol.Spec{
			Protocol: p, ShortName: "STOMP", Heartbeat: heartbeat, WithoutSASL: true,
		})
	}
	return plugin.Server{Protocol: s, WebSocket: webSocket}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s, decoder: decoder{version: v12, sizeMax: s.opt.FrameMax}}
	c.Init(s.services[v12], tc, c)
	return c
}
