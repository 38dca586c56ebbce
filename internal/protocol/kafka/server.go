package kafka

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/internal/protocol/kafka/settings"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/transport"
)

func init() {
	plugin.Register(&plugin.Plugin{
		Name: "kafka", Start: start,
		SystemQueues: []*broker.SystemQueueType{groups.SystemQueue},
		API: mgmt.Extension{
			Routes: func(*messages.API) []rest.Route { return routes }, Groups: []anygroup.Kind{groupKind},
			Mergers: map[string]transfer.Merger{wire.KindKafka: groups.Merge},
		},
		Diagnosis: diagnosis.Extension{Examine: examine},
		Metrics:   []metrics.Source{{Family: "warren_kafka_group_metrics", Write: writeMetrics}},
	})
}

// options configure a Server.
type options struct {
	settings.Config
	Directory protocol.Directory
	// VerifyChecksums makes the node send the very bytes that it has checked, instead of using sendfile.
	VerifyChecksums bool
}

var spec = protocol.Spec{
	Protocol:  connection.Protocol{Name: "Kafka", Term: "kafka", Label: "kafka"},
	ShortName: "Kafka", WithoutSASL: true, WithoutChannels: true,
}

// A Server implements Kafka's protocol for the clients that a transport.Server accepts.
type Server struct {
	service  *protocol.Service
	opt      options
	decoding fair.Queue // in bytes, see conn.decode
	groups   fair.Queue // see conn.decodeAndAnswer
}

func start(n plugin.Node) plugin.Server {
	service := n.NewService(spec)
	if ports := n.Config.PortsOf("kafka"); len(ports.Listeners)+len(ports.TLSListeners) > 0 {
		service.Users.LearnSCRAM()
	}
	return plugin.Server{Protocol: &Server{
		service: service, opt: options{*settings.Of(n.Config), n.Directory, n.Config.Stream.VerifyChecksums},
	}}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}
