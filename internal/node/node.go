package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/losses"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/heap"
	"github.com/warrenmq/warren/internal/machine/longlock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/backups/schedule"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/node/directory"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/observability/otlp"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/protocol"
	_ "github.com/warrenmq/warren/internal/protocol/all"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/scrub"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/mirror"
)

// CompatibleVersion is the RabbitMQ version whose behaviour Warren has. Clients see it in the handshake.
const CompatibleVersion = versions.RabbitMQ

const (
	closeTimeout = 10 * time.Second // for clients to disconnect when the node stops
	alarmEvery   = time.Second      // interval of the memory and disk checks
)

// handshakeBytes is what a client may send before its login besides its largest frame: the PROXY header, the TLS
// handshake with certificates, and the other frames.
const handshakeBytes = 64 << 10

// A Node is a broker process. The application inside it can be stopped and started separately (application.go).
type Node struct {
	machine    machine.Machine
	now        atomic.Pointer[config.Config]
	logs       *logging.Log // for subscribers and readers of the log
	log        *slog.Logger
	lock       io.Closer
	pidFile    string // "" if there is none
	control    *control.Server
	host       member.Host
	incidents  *integrity.Recorder
	preauth    *preauth.Pool                           // the sockets of all ports that have not logged in
	change     longlock.Mutex                          // held by Reload, StopApp and StartApp
	closing    atomic.Bool                             // the application must not start again
	aborted    atomic.Bool                             // see Abort
	starting   atomic.Pointer[context.CancelCauseFunc] // cancels a start of the application that is waiting
	resuming   bool                                    // pause has stopped the application; guarded by change
	leaving    bool                                    // the node rejoins only to leave; guarded by change
	restarts   sync.WaitGroup                          // see restart
	ended      chan struct{}                           // closed by end
	end        func()
	failure    atomic.Pointer[error]       // see Failure
	api        atomic.Pointer[rest.Server] // nil while the application is stopped
	health     *http.Server                // nil if it has no port
	healthAddr net.Addr
	alarms     atomic.Pointer[alarm.Monitor] // nil while the application is stopped

	// The application. Each start creates all of it anew.

	cfg        *config.Config                // settings at the time of the start
	standalone *consensus.Standalone         // nil in a cluster
	member     atomic.Pointer[member.Member] // nil on a standalone node
	upgrader   upgrader                      // standalone, or the member's group
	store      *store.Store
	closedBy   mirror.Member                 // the process that closed the message log, if the log is unchanged since
	wiped      bool                          // there was no message log
	syncs      *stats.Histogram              // durations of the message log's syncs, microseconds
	full       atomic.Bool                   // the message log has reported that it is out of space
	failed     atomic.Bool                   // the message log cannot be written
	slow       atomic.Bool                   // writes to the message log are far too slow
	owners     atomic.Pointer[broker.Broker] // names the queues in the message log; nil until they are loaded

	wasMarked atomic.Bool // a release had used the data folder before this start

	scrubber   atomic.Pointer[scrub.Scrubber] // nil while the application does not run
	wasDamaged atomic.Bool                    // the message log has reported a fault that no scrubber knows of

	reserved  bool          // the reserve exists; owned by watch
	shrinker  heap.Shrinker // owned by watch
	users     *auth.Store
	broker    *broker.Broker
	transport *transport.Server
	sessions  *protocol.Env
	servers   map[string]plugin.Server // by the protocol's name
	directory *directory.Directory
	mgmt      *rest.Server // nil until the node is about to accept clients
	services  []service    // HTTP listeners
	metrics   *http.Server
	checker   *diagnosis.Checker
	backups   *schedule.Scheduler
	spans     *otlp.Exporter        // nil if there is no endpoint
	links     atomic.Pointer[links] // nil while the application does not run
	opened    atomic.Pointer[[]port]
	stop      chan struct{}

	certificates certificates
	tasks        sync.WaitGroup

	listenMu  sync.Mutex // guards suspended and paused; also held while a restart is begun
	suspended bool       // the operator has closed the ports for clients
	paused    bool       // pause_minority has closed them
	draining  atomic.Bool
}

// Start creates a node on a machine and starts accepting clients. The error names the obstacle in one line: a port that
// is taken, a data directory that is in use or not writable, a setting that cannot be applied. A node in a cluster
// waits for the other nodes until ctx ends.
func Start(ctx context.Context, m machine.Machine, cfg *config.Config, logs *logging.Log) (*Node, error) {
	n := newNode(m, cfg, logs)
	early := cfg.Cluster.Secret != "" // the operator may need access while the node waits for its cluster
	err := n.open(early)
	if err == nil {
		err = n.startApp(ctx)
		if errors.Is(err, errStartCancelled) {
			err = nil // the process keeps running for its operator
		}
	}
	if err == nil && !early {
		err = n.openControlSocket()
	}
	if err != nil {
		n.failure.Store(&err)
		n.Close()
		return nil, n.withBusyPorts(err)
	}
	n.announce()
	return n, nil
}

// StartStopped creates a node whose application is stopped, as after StopApp. Only an operator on the same machine can
// work with it.
func StartStopped(_ context.Context, m machine.Machine, cfg *config.Config, logs *logging.Log) (*Node, error) {
	n := newNode(m, cfg, logs)
	if err := n.open(true); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// open acquires the resources that the process holds whether or not its application runs.
func (n *Node) open(withControl bool) error {
	err := n.lockData()
	if err == nil { // before any file is read or written, also for the commands that need no application
		_, err = folder.ReadableVersion(n.machine.Disk, n.Settings().DataDir)
	}
	if err == nil {
		err = n.openIncidents()
	}
	if err == nil {
		err = n.writePID()
	}
	if err == nil {
		err = n.openHealth(n.Settings().Health)
	}
	if err == nil && withControl {
		err = n.openControlSocket()
	}
	return err
}

func newNode(m machine.Machine, cfg *config.Config, logs *logging.Log) *Node {
	n := &Node{machine: m, logs: logs, log: logs.Logger(), ended: make(chan struct{})}
	n.end = sync.OnceFunc(func() { close(n.ended) })
	n.preauth = preauth.NewPool(n.log.With("category", "connection"))
	n.now.Store(cfg)
	n.host = member.Host{Machine: m, Settings: n.Settings, Log: n.log, Preauth: n.preauth,
		OfflineBroker: n.offlineBroker}
	return n
}

// start creates the components of the application in order. After an error the caller calls release.
func (n *Node) start(ctx context.Context) error {
	cfg := n.cfg
	err := n.releaseReserve()
	if err != nil {
		return err
	}
	useCertificates, err := n.certificates.read(cfg)
	if err != nil {
		return err
	}
	useCertificates()
	n.users, err = openUsers(cfg, n.log.With("category", "connection"))
	if err != nil {
		return err
	}
	name, users := nodeName(cfg), n.users
	users.Keyring().Open(n.machine.Disk, cfg)
	if cfg.OTLPEndpoint != "" {
		n.spans, err = otlp.Start(cfg.OTLPEndpoint, name, Version, n.log)
		if err != nil {
			return fmt.Errorf("warren.otlp.endpoint: %w", err)
		}
	}
	if err := n.openBroker(ctx, name, users); err != nil {
		return err
	}
	ports, err := n.listen()
	if err != nil {
		return err
	}
	before := n.services
	n.services = nil
	scrubber := n.newScrubber()
	n.backups = schedule.New(schedule.Options{Settings: cfg.Backup, Node: name, Log: n.log})
	n.checker = n.newChecker(name)
	web, err := n.openManagement(name, users, scrubber, before)
	if err != nil {
		closeAll(ports)
		return err
	}
	if err := n.openMetrics(name, scrubber, before); err != nil {
		closeAll(ports)
		closeAll(web)
		return err
	}
	n.openProtocols(users)
	n.serve(ports, web, scrubber)
	n.startLinks(users, n.staticShovels())
	return nil
}

// openProtocols creates the transport, and the server of each client protocol.
func (n *Node) openProtocols(users *auth.Store) {
	cfg := n.cfg
	var accepted func(open int)
	if !n.machine.Shared && os.Getenv("GOGC") == "" {
		accepted = new(heap.GrowthCollector).Accepted
	}
	n.transport = transport.New(transport.Options{
		Log: n.log, Preauth: n.preauth.NewPort("clients", cfg.FirstFrameMax+handshakeBytes),
		HandshakeTimeout: cfg.HandshakeTimeout, TLSHandshakeTimeout: cfg.TLSHandshakeTimeout,
		SocketMax: cfg.SocketMax, OutboxMax: int(cfg.OutboxBytes), Accepted: accepted, Network: n.machine.Network,
	})
	n.sessions = protocol.NewEnv(protocol.Options{
		Broker: n.broker, Users: users, Transport: n.transport, Log: n.log,
		Product: "RabbitMQ", Version: CompatibleVersion,
		MaxMessageSize: cfg.MaxMessageSize, ConsumerTimeout: cfg.ConsumerTimeout,
	}, clientLimits(cfg))
	n.directory = &directory.Directory{Name: n.broker.Node(), Host: member.HostOf(n.broker.Node()),
		OwnMachine: !n.machine.Shared}
	if m := n.member.Load(); m != nil {
		n.directory.Cluster = m
	}
	n.servers = map[string]plugin.Server{}
	for _, p := range plugin.All() {
		n.servers[p.Name] = p.Start(plugin.Node{Env: n.sessions, Config: cfg, Directory: n.directory.Of(p.Name)})
	}
}

// serve accepts clients and management requests, and starts the background tasks. Nothing here can fail, so a failed
// start has never served a client.
func (n *Node) serve(ports []port, web []net.Listener, scrubber *scrub.Scrubber) {
	n.tasks.Go(func() { losses.Propagate(n.broker, n.stop) }) // ends when stop is closed
	n.opened.Store(&ports)
	n.startQuotas() // until checkDisk the allowance for later copies stands in for max-bytes
	n.checkDisk()   // before the first client connects or asks for the free space
	n.broker.Alarms.CheckMemory()
	n.broker.Totals.EndInterval(clock.Now(), n.gauges())
	n.scrubber.Store(scrubber)
	n.tasks.Go(scrubber.Run) // ends with stopScrubber
	n.listenMu.Lock()        // so that Suspend finds all listeners
	n.api.Store(n.mgmt)      // before any client is served, so that it can be listed and stopped
	n.serveManagement(web)
	n.alarms.Store(&n.broker.Alarms)
	n.accept(ports)
	n.listenMu.Unlock()
	n.publishLog()
	n.tasks.Go(n.watch)                          // ends when stop is closed
	n.tasks.Go(func() { n.checker.Run(n.stop) }) // ends when stop is closed
	n.tasks.Go(n.monitorGroups)                  // ends when stop is closed
	if len(usedTLS(n.cfg)) > 0 {
		n.tasks.Go(n.watchCertificates) // ends when stop is closed
	}
	n.tasks.Go(n.watchUpgrade) // ends when stop is closed
	if n.cfg.Backup.Location != "" {
		n.tasks.Go(func() { n.backups.Run(n.mgmt, n.stop) }) // ends when stop is closed
	}
	if m := n.member.Load(); m != nil && n.cfg.Cluster.PauseMinority {
		n.tasks.Go(func() { n.watchMajority(m) }) // ends when stop is closed
	}
}

// openBroker creates the broker with all its definitions and messages. In a cluster it waits for the node's admission.
func (n *Node) openBroker(ctx context.Context, name string, users *auth.Store) error {
	if err := n.checkFolderVersion(ctx); err != nil {
		return err
	}
	n.syncs, n.wiped = newSyncTimes(), false
	if n.cfg.Cluster.Secret == "" {
		return n.openBrokerAs(name, users, func(opt broker.Options) error {
			if err := n.startStandalone(opt); err != nil {
				return err
			}
			return n.initDefinitions(n.standalone.Fresh())
		})
	}
	if err := n.prepareFounding(name); err != nil {
		return err
	}
	return n.openBrokerAs(name, users, func(opt broker.Options) error { return n.startMember(ctx, opt) })
}

// prepareFounding starts the broker of a former single node once more, without clients. In a cluster a queue's log has
// the queue's number, and only the start of a standalone node can change the numbers to fit the logs.
func (n *Node) prepareFounding(name string) error {
	dir := n.cfg.DataDir
	if _, err := n.machine.Disk.Stat(folder.CatalogFile(dir)); err != nil || InCluster(n.machine.Disk, dir) ||
		!errors.Is(consensus.MayJoin(n.machine.Disk, dir), consensus.ErrOwnDefinitions) {
		return nil
	}
	users := auth.New(n.cfg)
	defer users.Close()
	if err := n.openBrokerAs(name, users, n.startStandalone); err != nil {
		return err
	}
	n.broker.Stop()
	err := errors.Join(n.store.Close(), n.standalone.Close())
	n.store, n.standalone = nil, nil
	return err
}

// openBrokerAs opens the message log, and calls start to create the broker.
func (n *Node) openBrokerAs(name string, users *auth.Store, start func(broker.Options) error) error {
	cfg := n.cfg
	messages, damage, err := n.openMessages()
	if err != nil {
		return err
	}
	opt := broker.Options{
		ClusterName: cmp.Or(cfg.ClusterName, name), Node: name,
		TransactionTimeout: cfg.TransactionTimeout, Incidents: n.incidents,
		InboxMax: int(cfg.InboxBytes), Log: n.log, Users: users, Messages: messages, SyncTimes: n.syncs,
		EventVHost: cmp.Or(cfg.EventVhost, cfg.DefaultVhost), LogExchange: cfg.Log.Exchange.On,
		Defaults: transfer.Defaults(n.vhostDefaults), DefaultQueueType: cfg.DefaultQueueType,
		Changed:  n.definitionsChanged,
		Settings: n.Settings, SystemQueues: plugin.SystemQueues(),
	}
	if n.spans != nil {
		opt.Spans = n.spans.Export
	}
	err = start(opt)
	n.owners.Store(n.broker)
	for _, d := range damage { // only now do the queues have names
		n.damaged(d)
	}
	if err == nil {
		n.incidents.WatchStops(n.stops(n.store, n.broker))
	}
	return err
}

// startStandalone creates the broker of a standalone node.
func (n *Node) startStandalone(opt broker.Options) (err error) {
	a := new(standalone)
	opt.Cluster = a
	n.broker = broker.New(opt)
	n.setLimits(n.cfg)
	a.log, err = consensus.OpenStandalone(n.machine.Disk, n.cfg.DataDir, n.stateMachine(), n.log)
	if errors.Is(err, consensus.ErrClustered) {
		return fmt.Errorf("%w: set warren.cluster_secret as on the other nodes, and it starts with its messages. "+
			"A former-… folder needs that setting too. Reset the node only if it is to start empty: "+
			"a reset deletes its definitions or, if it has messages, moves all its data to a former-… folder. "+
			"See \"Messages in a former folder\" in docs/guides/clustering.md", err)
	} else if err != nil {
		return err
	}
	n.standalone, n.upgrader = a.log, a.log
	if err := a.log.SetProgram(versions.This(Version)); err != nil { // a node must start on a full disk too
		n.log.Warn("the node's release is not recorded yet", "category", "upgrade", "error", err)
	}
	n.broker.Begin()
	return nil
}

// InCluster reports whether the node with its data in dir belongs to a cluster.
func InCluster(disk machine.Disk, dir string) bool { return consensus.InCluster(disk, dir) }

// startMember creates the broker of a node in a cluster.
func (n *Node) startMember(ctx context.Context, opt broker.Options) error {
	m, err := member.New(member.Options{
		Host: &n.host, Config: n.cfg, Name: n.Name(), Program: versions.This(Version), Leaving: n.leaving,
		Incidents: n.incidents, Store: n.store, Wiped: n.wiped, ClosedBy: n.closedBy,
		Definitions: n.stateMachine, InitDefinitions: n.initDefinitions, Changed: n.definitionsChanged,
		Restart: n.restart, Scrubber: n.scrubber.Load, Node: n,
	})
	if err != nil {
		return err
	}
	n.member.Store(m)
	opt.Cluster, opt.Repliers, opt.Peers, opt.Nodes = m, m, m, m
	n.broker = broker.New(opt)
	n.setLimits(n.cfg)
	err = m.Start(ctx, n.broker)
	n.upgrader = m.Group
	return err
}

// Addrs returns the addresses of the client listeners: AMQP first, its plain TCP before its TLS.
func (n *Node) Addrs() (out []net.Addr) {
	for _, p := range n.ports() {
		out = append(out, p.Addr())
	}
	return out
}

// Close stops the application and unlocks the data directory. If the disk hangs it gives up after stopTimeout; the
// process should then exit.
func (n *Node) Close() {
	n.listenMu.Lock()
	n.closing.Store(true) // prevents further restarts
	n.listenMu.Unlock()
	n.cancelStart()
	if n.control != nil {
		n.closeControlSocket()
	}
	err := inTime(func() {
		n.change.Lock()
		n.stopApp()
		n.change.Unlock()
		n.restarts.Wait()
		n.closeIncidents()
	})
	if n.health != nil {
		n.health.Close() // last, so that /readyz reports the shutdown
	}
	if err != nil { // the data directory stays locked until the process has ended
		n.log.Error(err.Error())
		return
	}
	if n.lock != nil {
		n.removePID()
		n.lock.Close() // releases the lock
	}
	if n.control != nil && n.Failure() == nil { // after a failure the reason is the last line
		n.log.Info("stopped")
	}
}

// closeControlSocket closes the operator's socket, and waits for its requests.
func (n *Node) closeControlSocket() {
	if m := n.member.Load(); n.api.Load() != nil { // a request may be waiting for a majority
		defer m.FailPendingWithoutLease()()
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	n.control.Close(ctx)
}

// otherDataDir is the remedy for a data directory that cannot be used.
const otherDataDir = "choose another directory with --data or warren.data_dir"

// lockData creates the data directory if necessary, and locks it against other processes.
func (n *Node) lockData() error {
	dir := n.Settings().DataDir
	if info, err := n.machine.Disk.Stat(dir); err != nil || !info.IsDir() { // MkdirAll must be able to read the parent
		if err := n.machine.Disk.MkdirAll(dir); err != nil {
			return fmt.Errorf("make the data directory: %w; %s", err, otherDataDir)
		}
	}
	lock, err := n.machine.Disk.Lock(filepath.Join(dir, folder.LockFile))
	if err == machine.ErrLocked {
		return fmt.Errorf("the data directory %s is in use by another process; stop that broker, or %s",
			dir, otherDataDir)
	} else if err != nil {
		return fmt.Errorf("open the data directory's lock: %w; run as the directory's owner, or %s", err, otherDataDir)
	}
	n.lock = lock
	return nil
}

// watch raises and clears the memory and disk alarms, checks the clock, and ends the intervals of the statistics.
func (n *Node) watch() {
	t := time.NewTimer(pulse.Until(alarmEvery))
	defer t.Stop()
	turn := time.NewTimer(untilNextInterval(clock.Now()))
	defer turn.Stop()
	if !n.machine.Shared {
		defer heap.LimitHeap(0)
	}
	for {
		select {
		case <-t.C:
			n.broker.Alarms.CheckMemory()
			n.broker.Budgets() // charges the definitions that no client of this node has declared
			n.checkDisk()
			n.checkClock()
			if !n.machine.Shared {
				heap.TuneCollector()
				heap.LimitHeap(n.broker.Pools.Watermark())
				n.shrinker.Shrink()
			}
			if m := n.member.Load(); m != nil {
				m.ReportLease()
			}
			t.Reset(pulse.Until(alarmEvery))
		case <-turn.C:
			now := clock.Now()
			n.broker.Totals.EndInterval(now, n.gauges())
			turn.Reset(untilNextInterval(now))
		case <-n.stop:
			return
		}
	}
}

// proxies returns the load balancers of a port. always is the port's setting proxy_protocol.
func proxies(cfg *config.Config, always bool) transport.Proxies {
	p := transport.Proxies{Always: always}
	for _, n := range cfg.ProxyTrusted {
		p.Trusted = append(p.Trusted, netip.MustParsePrefix(n)) // normalised by config
	}
	return p
}

func clientLimits(cfg *config.Config) protocol.Limits {
	return protocol.Limits{
		Channels:   cfg.ChannelMaxPerNode,
		ChannelMax: cfg.ChannelMax,
		Consumers:  cfg.ConsumerMaxPerChannel,
	}
}

// nodeName returns the node's name in the management API and in metrics.
func nodeName(cfg *config.Config) string {
	if strings.Contains(cfg.NodeName, "@") {
		return cfg.NodeName
	}
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return cmp.Or(cfg.NodeName, "warren") + "@" + host
}
