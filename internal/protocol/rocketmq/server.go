package rocketmq

import (
	"context"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/settings"
	"github.com/warrenmq/warren/internal/transport"
)

func init() {
	plugin.Register(&plugin.Plugin{
		Name: "rocketmq", Start: start,
		SystemQueues: []*broker.SystemQueueType{groups.SystemQueue},
		API: mgmt.Extension{
			Groups:  []anygroup.Kind{groupKind},
			Mergers: map[string]transfer.Merger{wire.KindRocketMQ: groups.Merge},
		},
		Diagnosis: diagnosis.Extension{Examine: examine},
		Metrics:   []metrics.Source{{Write: writeMetrics}},
	})
}

var spec = protocol.Spec{
	Protocol:  connection.Protocol{Name: "RocketMQ", Term: "rocketmq", Label: "rocketmq"},
	ShortName: "RocketMQ", WithoutSASL: true, WithoutChannels: true,
}

// A Server implements the remoting protocol for the clients that a transport.Server accepts.
type Server struct {
	*protocol.Service
	settings.Config
	directory protocol.Directory
	turns     fair.Queue // see conn.withRoom
}

func start(n plugin.Node) plugin.Server {
	s := &Server{Service: n.NewService(spec), Config: *settings.Of(n.Config), directory: n.Directory}
	s.BodyMax = int(min(int64(s.BodyMax), s.MaxMessageSize))
	return plugin.Server{Protocol: s}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s, streams: lane{width: streamsAtOnce}, coordinator: lane{width: 1}}
	c.life, c.endLife = context.WithCancel(context.Background())
	c.Init(s.Service, tc, c)
	return c
}
