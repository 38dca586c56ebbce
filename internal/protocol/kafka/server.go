package kafka

import (
	"runtime"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt"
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
			Routes: routes, Readers: readersOf, Mergers: map[string]transfer.Merger{wire.KindKafka: groups.Merge},
		},
		Metrics: []metrics.Source{{Family: "warren_kafka_group_metrics", Write: writeMetrics}},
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
	ShortName: "Kafka", WithoutSASL: true,
}

// A Server implements Kafka's protocol for the clients that a transport.Server accepts.
type Server struct {
	service   *protocol.Service
	opt       options
	decoding  chan struct{} // semaphore, see decode
	unpacking chan struct{} // semaphore, see checkSmallBatch
	turns     turns
}

func start(n plugin.Node) plugin.Server {
	return plugin.Server{Protocol: &Server{
		service: n.NewService(spec), opt: options{*settings.Of(n.Config), n.Directory, n.Config.Stream.VerifyChecksums},
		decoding: make(chan struct{}, 1), unpacking: make(chan struct{}, runtime.GOMAXPROCS(0)),
	}}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}
