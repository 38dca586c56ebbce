package broker

import (
	"cmp"
	"context"
	"log/slog"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/announce"
	"github.com/warrenmq/warren/internal/broker/clientid"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/broker/pools"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
)

// Options are the parameters of New.
type Options struct {
	ClusterName string
	Node        string // this node's name
	InboxMax    int    // bytes of messages in a queue's inbox at which publishers wait
	Log         *slog.Logger
	Users       *auth.Store   // nil: there are none
	Messages    *logs.Manager // nil: messages are kept in memory only, and transactional ones are refused
	// Incidents records the messages that queues have lost; nil: a recorder that only logs and counts.
	Incidents *integrity.Recorder
	// SyncTimes is the histogram in which the message log records the duration of syncs, in microseconds; nil: none.
	SyncTimes *stats.Histogram
	Cluster   Cluster        // nil: a single node whose definitions are not persistent
	Repliers  reply.Peers    // nil: no other nodes
	Peers     clientid.Peers // nil: no other nodes
	Nodes     Nodes          // nil: no other nodes
	// Defaults adds the definitions that a new vhost begins with; nil: none.
	Defaults    func(d *Draft, vhost string) error
	EventVHost  string // vhost with EventExchange; "": none
	LogExchange bool   // the same vhost has LogExchange too
	// DefaultQueueType applies to vhosts without a default type of their own; "" means classic.
	DefaultQueueType string
	// TransactionTimeout is the time after which an undecided transaction is given up; 0: the setting's default.
	TransactionTimeout time.Duration
	SystemQueues       []*SystemQueueType // of the protocols
	// Settings returns the settings in force, for the protocols; nil: the defaults.
	Settings func() *config.Config
	// Spans gets the spans of the messages that belong to a distributed trace; nil: none are made.
	Spans trace.Exporter
	// Changed is called when definitions may have changed. Changed must not block or call the broker; nil: not called.
	Changed func()
}

// A Broker contains the vhosts.
type Broker struct {
	opt          Options
	audit        *slog.Logger
	Alarms       alarm.Monitor
	Replies      reply.Registry
	Logs         *logs.Manager // Options.Messages
	Clients      connection.Registry
	ClientIDs    clientid.Registry
	Announcer    announce.Announcer
	Events       event.Emitter
	Pools        pools.Pools
	Totals       totals.Node
	reviews      remoteReviews
	charges      charges
	nodeLimits   atomic.Pointer[quota.NodeLimits]
	deadLetters  atomic.Int64 // dead letters that have not reached their destinations yet
	events       atomic.Pointer[VHost]
	outage       outage
	incarnations incarnations
	gate         versions.Gate
	quotas       *quota.Registry

	// applying is held to change definitions, for a change from the log and for an unlogged change alike. Its holder
	// is "the goroutine that applies changes".
	applying sync.Mutex
	unlogged unloggedQueues
	toUnpin  map[reservation]bool // guarded by applying: see mayUnpin

	logState *logState
	attachments
	standalone Standalone // opt.Cluster on a single node, otherwise nil
	serving    bool       // a single node has applied its log, and serves new queues at once; constant after Begin

	mu     sync.RWMutex // guards vhosts
	vhosts map[string]*VHost

	global observed[map[string]any] // global parameters; replaced as a whole by the goroutine that applies changes
}

// New returns a broker without vhosts. If opt has a Cluster, let the Cluster apply its log through StateMachine, and
// then call Begin.
func New(opt Options) *Broker {
	opt.InboxMax = cmp.Or(opt.InboxMax, queue.DefaultInboxMax)
	if opt.Users == nil {
		opt.Users = auth.New(config.Default())
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if opt.Incidents == nil {
		opt.Incidents = integrity.New(opt.Log, nil, nil)
	}
	if opt.SyncTimes == nil {
		opt.SyncTimes = stats.NewHistogram()
	}
	if opt.Settings == nil {
		opt.Settings = sync.OnceValue(config.Default)
	}
	opt.SystemQueues = append([]*SystemQueueType{TransactionsQueue, ScheduledMessages}, opt.SystemQueues...)
	if opt.Changed == nil {
		opt.Changed = func() {}
	}
	b := &Broker{opt: opt, vhosts: make(map[string]*VHost), logState: newLogState(),
		audit: opt.Log.With("category", "audit")}
	if opt.Cluster == nil {
		b.opt.Cluster, b.serving = &memoryLog{b: b}, true
	}
	b.incarnations.start = mathrand.Uint64() | 1
	b.standalone, _ = b.opt.Cluster.(Standalone)
	b.Replies.Peers, b.Replies.Self = opt.Repliers, b.opt.Cluster.Self
	b.Logs = opt.Messages
	b.Logs.Attach(logs.Host{Log: opt.Log, Incidents: opt.Incidents, Clustered: b.standalone == nil,
		Queues: func() []logs.Queue { return forLogs(b.withLogs()) }})
	b.opt.Users.SetProposer(b.proposeUsers)
	b.opt.Users.AllowSCRAM(func() bool { return b.gate.Allows(versions.Kafka) })
	b.global.notify = opt.Changed
	b.global.Store(&map[string]any{})
	b.SetNodeLimits(quota.NodeLimits{Connections: config.Unlimited})
	b.Pools.Init(opt.Log, nodeResources{b})
	b.charges.charged = map[*VHost]int64{}
	b.ClientIDs = clientid.Registry{Peers: opt.Peers, Self: b.opt.Cluster.Self, RetryLater: b.RetryLater}
	b.unlogged.released.L = &b.applying
	b.Announcer.Cluster, b.Announcer.Host = opt.Nodes, announceHost{b}
	b.Announcer.Go = func(f func(context.Context)) { b.logState.background(func() { f(b.logState.stopped) }) }
	b.Events = event.Emitter{Node: opt.Node, Wanted: b.HasEventBindings, Publish: b.publishEvent}
	b.quotas = quota.New(quota.Options{Limits: b.allLimits, Stored: b.storedBytes})
	b.Alarms.Options = alarm.Options{Log: opt.Log, Node: opt.Node, Event: b.Events.Emit, Changed: b.Pools.Follow,
		Preauth: b.Pools.Preauth}
	b.Totals.Init(opt.SyncTimes)
	return b
}

// Settings returns the settings in force.
func (b *Broker) Settings() *config.Config { return b.opt.Settings() }

// Log returns the node's log.
func (b *Broker) Log() *slog.Logger { return b.opt.Log }

// Users returns the users and their permissions.
func (b *Broker) Users() *auth.Store { return b.opt.Users }

// Incidents returns the record of damaged, repaired and lost messages.
func (b *Broker) Incidents() *integrity.Recorder { return b.opt.Incidents }

// Gate returns the gate for the features of cluster versions.
func (b *Broker) Gate() *versions.Gate { return &b.gate }

// IsStandalone reports whether the node is in no cluster.
func (b *Broker) IsStandalone() bool { return b.standalone != nil }

// Node returns this node's name.
func (b *Broker) Node() string { return b.opt.Node }

// PrepareStop waits until this node's publishes are answered, and until the acknowledgements of subscriptions and of
// queues with keep-acked are stored, at most for limit. A member of a cluster calls it before it gives up its lease.
// After that the leaders would store a repeated publish again, and what Stop writes no longer reaches the mirrors.
func (b *Broker) PrepareStop(limit time.Duration) {
	var queues []*queue.Queue
	for _, q := range b.queuesWhere(func(q *Queue) bool { return q.Config().Type != queue.Stream }) {
		queues = append(queues, q.Queue)
	}
	for _, g := range b.gateways() {
		queues = append(queues, g.Queue)
	}
	prepared, late := make(chan struct{}, len(queues)), time.After(limit)
	for _, q := range queues {
		q.PrepareStop(func() { prepared <- struct{}{} })
	}
	for range queues {
		select {
		case <-prepared:
		case <-late:
			return
		}
	}
}

// Stop stops all queues, after which nothing is written to the message log. It waits for dead letters to arrive first,
// so that no dead letter is in two queues after a restart. Without a majority a message may never arrive, so each wait
// ends after queue.LeaderTimeout. The source then keeps the message.
func (b *Broker) Stop() {
	if b.Logs != nil {
		b.Logs.Store().StopWaiting() // a queue that waits for the disk cannot halt
	}
	b.logState.stop()
	// System queues wait for the messages that they have released. A stream without a leader answers only when it
	// halts.
	late := time.AfterFunc(time.Second, func() {
		for _, q := range b.queuesWhere(func(q *Queue) bool { return q.Config().Type == queue.Stream }) {
			q.Halt()
		}
	})
	var halting sync.WaitGroup // together, so that their time limits do not add up
	b.eachSystemQueue(func(q *Queue) { halting.Go(q.Halt) })
	halting.Wait()
	late.Stop()
	b.eachQueue(func(q *Queue) { q.Halt() })
	for _, g := range b.gateways() {
		g.Halt()
	}
	end := time.Now().Add(queue.LeaderTimeout * time.Millisecond)
	for b.deadLetters.Load() > 0 && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
	}
	b.eachQueue(func(q *Queue) { q.Stop() })
	b.eachSystemQueue(func(q *Queue) { q.Stop() })
	for _, g := range b.gateways() {
		g.Stop()
	}
}

// eachQueue calls VHost.eachQueue for all vhosts.
func (b *Broker) eachQueue(f func(*Queue)) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, v := range b.vhosts {
		v.eachQueue(f)
	}
}

// eachQueue calls f for the QueueParts, and for the streams of their conversions.
func (v *VHost) eachQueue(f func(*Queue)) {
	for q := range v.QueueParts() {
		f(q)
		if c := q.conversion.Load(); c != nil {
			f(c.stream)
		}
	}
}
