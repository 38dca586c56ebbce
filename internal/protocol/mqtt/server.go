package mqtt

import (
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/admin"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/transport"
)

func init() {
	plugin.Register(&plugin.Plugin{
		Name: "mqtt", Start: start,
		Configure: func(b *broker.Broker, c *config.Config) {
			b.Pools.Streams.SetMailboxSoftLimit(settings.Of(c).MailboxSoftLimit)
		},
		SystemQueues: []*broker.SystemQueueType{state.Store, state.QoS2},
		API: mgmt.Extension{
			Routes:       apiRoutes,
			Groups:       []groups.Kind{{Name: state.Label, Survey: surveyShareGroups}},
			VHostColumns: []admin.VHostColumn{{Name: "mqtt", Write: writeStoreStats}},
			Mergers:      map[string]transfer.Merger{state.Store.LogKind: state.Merge},
		},
		Metrics: []metrics.Source{{Write: writeMetrics}},
		Diagnosis: diagnosis.Extension{Waiting: func(queue string) (clientID string, ok bool) {
			clientID, _, ok = mqttsession.ParseQueueName(queue)
			return clientID, ok
		}},
	})
}

// A Server implements MQTT for the clients that a transport.Server accepts.
type Server struct {
	services      map[packet.Version]*protocol.Service // they differ only in their names
	env           *protocol.Env
	opt           settings.Config
	connectionIDs state.ConnectionIDs
	exchange      []byte // opt.Exchange as the start of an address

	sessionTurns fair.Queue   // see awaitTurn
	waiting      atomic.Int64 // connections that open a session, or wait for the commit of a SUBSCRIBE
}

func start(n plugin.Node) plugin.Server {
	env, opt := n.Env, *settings.Of(n.Config)
	service := func(name, term string) *protocol.Service {
		return env.NewService(protocol.Spec{
			Protocol:  connection.Protocol{Name: name, Term: term, Label: state.Label},
			ShortName: "MQTT", Heartbeat: packet.Pingreq, WithoutSASL: true, WithoutChannels: true, Broadcasts: true,
		})
	}
	address := amqp.AppendAddress(nil, opt.Exchange, "")
	return plugin.Server{WebSocket: webSocket, Protocol: &Server{
		services: map[packet.Version]*protocol.Service{
			packet.V31:  service("MQTT 3-1-0", "{'MQTT',{3,1,0}}"),
			packet.V311: service("MQTT 3-1-1", "{'MQTT',{3,1,1}}"),
			packet.V5:   service("MQTT 5-0", "{'MQTT',{5,0}}"),
		},
		env: env, opt: opt, exchange: address[:len(address)-1],
	}}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.services[packet.V311], tc, c)
	return c
}

// waitingMax is the number of waiting connections from which the Server is Backlogged.
const waitingMax = 256

// Backlogged implements transport.Backlogger.
func (s *Server) Backlogged() bool { return s.waiting.Load() >= waitingMax }
