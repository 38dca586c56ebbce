package kafka

import (
	"runtime"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	config.Kafka
	Directory Directory
	// VerifyChecksums makes the node send the very bytes that it has checked, instead of using sendfile.
	VerifyChecksums bool
}

// A Node is a node of the cluster, as a Kafka broker.
type Node struct {
	ID int32
	protocol.Address
}

// A Placement has the ids of the nodes with a stream.
type Placement struct {
	Leader           int32
	Replicas, InSync []int32
}

// A Directory tells clients where the nodes of the cluster are. Any goroutine may call its methods, which do not wait.
type Directory interface {
	// KafkaNodes returns the nodes that are up and that the client c can reach; at least one. The first node stands in
	// for all nodes that are missing. It is this node, unless its listeners are suspended.
	KafkaNodes(c *transport.Conn) []Node
	// Placement returns the nodes of q. ok is false if q has no leader now.
	Placement(q *broker.Queue) (p Placement, ok bool)
	// LacksReplicas reports whether q has a leader, but too few replicas in sync to confirm anything.
	LacksReplicas(q *broker.Queue) bool
}

var spec = protocol.Spec{
	Protocol:  broker.Protocol{Name: "Kafka", Term: "kafka", Label: broker.LabelKafka},
	ShortName: "Kafka", WithoutSASL: true,
}

// A Server implements Kafka's protocol for the clients that a transport.Server accepts.
type Server struct {
	service   *protocol.Service
	opt       Options
	decoding  chan struct{} // semaphore, see decode
	unpacking chan struct{} // semaphore, see checkSmallBatch
	turns     turns
}

// New creates a Server.
func New(env *protocol.Env, opt Options) *Server {
	return &Server{
		service: env.NewService(spec), opt: opt,
		decoding: make(chan struct{}, 1), unpacking: make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
}

// Open implements transport.Protocol.
func (s *Server) Open(tc *transport.Conn) transport.Handler {
	c := &conn{srv: s}
	c.Init(s.service, tc, c)
	return c
}
