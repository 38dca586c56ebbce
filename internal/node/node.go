package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/front"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/meta"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/server"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/mirror/replica"
)

// CompatibleVersion is the version of RabbitMQ whose behaviour Warren has, as clients read it from the handshake.
const CompatibleVersion = "3.13.7"

const (
	closeTimeout = 10 * time.Second // for clients to go when the node stops
	alarmEvery   = time.Second      // how often memory is looked at
)

// A Node is a broker: a process, and the application in it, which can be stopped and started by itself (application.go).
type Node struct {
	now        atomic.Pointer[config.Config]
	logs       *logging.Log // for those who attach to it or read it
	log        *slog.Logger
	lock       *os.File
	pidFile    string // "" if there is none
	door       *mgmt.Door
	change     sync.Mutex                              // held by Reload, StopApp and StartApp
	closing    atomic.Bool                             // the application does not start any more
	waits      atomic.Pointer[context.CancelCauseFunc] // ends the wait of an application that starts
	restarts   sync.WaitGroup                          // see restart
	ended      chan struct{}                           // closed by end
	end        func()
	api        atomic.Pointer[mgmt.Server] // nil while the application is stopped
	health     *http.Server                // nil if it has no port
	healthAddr net.Addr
	alarms     atomic.Pointer[broker.Alarms] // nil while the application is stopped

	// The application. Each start makes all of it anew.

	cfg    *config.Config         // as it was at the start
	meta   *meta.Store            // nil in a cluster
	member atomic.Pointer[member] // nil if the node is alone
	store  *store.Store
	wiped  bool                          // there was no message log
	syncs  *stats.Histogram              // how long its syncs take, microseconds
	full   atomic.Bool                   // the message log says that it has no room
	failed atomic.Bool                   // the message log cannot be written
	slow   atomic.Bool                   // writing it takes far too long
	owners atomic.Pointer[broker.Broker] // of what is in the message log; nil until they are there

	reserved bool     // the reserve exists; owned by watch
	shrinker shrinker // owned by watch
	broker   *broker.Broker
	front    *front.Front
	server   *server.Server
	mgmt     *mgmt.Server // nil until the node is about to accept clients
	services []service    // that speak HTTP
	metrics  *http.Server
	links    atomic.Pointer[links] // nil while the application does not run
	ports    []port
	stop     chan struct{}

	certificates certificates
	tasks        sync.WaitGroup

	gate      sync.Mutex // guards suspended, and is held to begin a restart
	suspended bool       // no client is accepted
	draining  atomic.Bool
}

// Start makes a node and has it accept clients. The error says in one line what is in the way: a port that is taken, a
// data directory that is in use or cannot be written, a setting that cannot be followed. A node of a cluster waits for the others until ctx
// ends.
func Start(ctx context.Context, cfg *config.Config, logs *logging.Log) (*Node, error) {
	n := newNode(cfg, logs)
	early := cfg.Cluster.Secret != "" // the operator may have to do something about a cluster that does not come
	err := n.open(early)
	if err == nil {
		if err = n.startApp(ctx); errors.Is(err, errGivenUp) {
			err = nil // the process stays, for its operator
		}
	}
	if err == nil && !early {
		err = n.openDoor()
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	n.announce()
	return n, nil
}

// announce says that clients and operators can come, in the words that start scripts and tests wait for.
func (n *Node) announce() {
	if n.api.Load() != nil {
		n.log.Info(fmt.Sprintf("Server startup complete; %d plugins started.\n * %s", len(rabbitmq.Built), strings.Join(rabbitmq.Built, "\n * ")))
	}
}

// StartStopped makes a node whose application is stopped, as after StopApp: only its operator, on the same machine, has something to do with it.
func StartStopped(_ context.Context, cfg *config.Config, logs *logging.Log) (*Node, error) {
	n := newNode(cfg, logs)
	if err := n.open(true); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// open takes what the process has whether its application runs or not.
func (n *Node) open(door bool) error {
	err := n.lockData()
	if err == nil {
		err = n.writePID()
	}
	if err == nil {
		err = n.openHealth(n.Settings().Health)
	}
	if err == nil && door {
		err = n.openDoor()
	}
	return err
}

func newNode(cfg *config.Config, logs *logging.Log) *Node {
	n := &Node{logs: logs, log: logs.Logger(), ended: make(chan struct{})}
	n.end = sync.OnceFunc(func() { close(n.ended) })
	n.now.Store(cfg)
	return n
}

func (n *Node) start(ctx context.Context) error {
	cfg := n.cfg
	shovels, err := n.staticShovels()
	if err != nil {
		return err
	}
	if err := n.makeRoom(); err != nil {
		return err
	}
	if err = n.certificates.open(cfg); err != nil {
		return err
	}
	name, users := nodeName(cfg), auth.New(cfg)
	if err := n.openBroker(ctx, name, users); err != nil {
		return err
	}
	ports, err := n.listen()
	if err != nil {
		return err
	}
	before := n.services
	n.services = nil
	web, err := n.openManagement(name, users, before)
	if err != nil {
		closeAll(ports)
		return err
	}
	if err := n.openMetrics(name, before); err != nil {
		closeAll(ports)
		closeAll(web)
		return err
	}
	n.front = front.New(front.Options{
		Log: n.log, Prepare: func(c net.Conn) error { return prepare(c, cfg.TCP) }, Proxies: proxies(cfg),
		HandshakeTimeout: cfg.HandshakeTimeout, TLSHandshakeTimeout: cfg.TLSHandshakeTimeout,
		SocketMax: cfg.SocketMax, OutboxMax: int(cfg.OutboxBytes),
	})
	n.server = server.New(server.Options{
		Broker: n.broker, Users: users, Front: n.front, Log: n.log, Product: "RabbitMQ", Version: CompatibleVersion,
		InitialFrameMax: cfg.InitialFrameMax, Heartbeat: cfg.Heartbeat, FrameMax: cfg.FrameMax, Limits: clientLimits(cfg),
		MaxMessageSize: cfg.MaxMessageSize, ConsumerTimeout: cfg.ConsumerTimeout,
	})
	n.ports = ports
	n.checkDisk() // before the first client comes, or who asks for the free space
	n.broker.Alarms.CheckMemory()
	n.broker.Turn(time.Now(), n.levels())
	n.gate.Lock()       // who suspends the listeners finds them all
	n.api.Store(n.mgmt) // whoever is served can be asked about, and stopped
	n.serveManagement(web)
	n.alarms.Store(&n.broker.Alarms)
	n.accept(ports)
	n.gate.Unlock()
	n.publishLog()
	n.tasks.Add(1)
	go n.watch() // ends when stop is closed
	n.startLinks(users, shovels)
	return nil
}

// overflowDir is where a RAM node has the messages for which there is no room in memory, in its data folder.
const overflowDir = "overflow"

// openBroker makes the broker, with all its definitions and messages, and has it taken in by its cluster if it is to have one.
func (n *Node) openBroker(ctx context.Context, name string, users *auth.Store) error {
	cfg := n.cfg
	n.syncs, n.wiped = newSyncTimes(), false
	messages, damage, err := n.openMessages()
	if err == nil {
		messages, err = n.uniteMessages(messages)
	}
	if err != nil {
		return err
	}
	opt := broker.Options{
		ClusterName: cmp.Or(cfg.ClusterName, name), Version: CompatibleVersion, Node: name, InboxMax: int(cfg.InboxBytes), Log: n.log,
		Users: users, Defaults: n.vhostDefaults, Messages: messages, SyncTimes: n.syncs, EventVHost: cmp.Or(cfg.EventVhost, cfg.DefaultVhost), LogExchange: cfg.Log.Exchange.On,
		DefaultQueueType: cfg.DefaultQueueType,
		Changed:          n.definitionsChanged,
	}
	if cfg.Cluster.Secret == "" {
		err = n.startAlone(opt)
	} else {
		err = n.startMember(ctx, opt)
	}
	n.owners.Store(n.broker)
	for _, d := range damage { // not before: now the queues have names
		n.damaged(d)
	}
	return err
}

// startAlone makes the broker of a node without others.
func (n *Node) startAlone(opt broker.Options) (err error) {
	if InCluster(n.cfg.DataDir) {
		return errors.New("this node belongs to a cluster: set warren.cluster_secret as on the other nodes, or reset the node")
	}
	if n.meta, err = meta.Open(filepath.Join(n.cfg.DataDir, definitionsDir), meta.Options{Log: n.log, Failed: n.stuck}); err != nil {
		return err
	}
	opt.Definitions = n.meta
	n.broker = broker.New(opt)
	n.setLimits(n.cfg)
	return n.restore()
}

// InCluster reports whether the node with its data in dir belongs to a cluster.
func InCluster(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, consensus.Folder))
	return err == nil
}

// startMember makes the broker of a node of a cluster.
func (n *Node) startMember(ctx context.Context, opt broker.Options) error {
	m, err := n.newMember()
	if err != nil {
		return err
	}
	n.member.Store(m)
	opt.Cluster, opt.Repliers = m, m
	n.broker = broker.New(opt)
	n.setLimits(n.cfg)
	o := replica.Options{Store: n.store, Cache: opt.Messages.Cache()}
	if m.role() == config.RAMNode {
		o.Store = nil
		if o.RAM, err = ram.Open(store.OS, filepath.Join(n.cfg.DataDir, overflowDir), n.cfg.CacheBytes, storeOptions()); err != nil {
			return fmt.Errorf("open the files for what memory has no room for: %w", err)
		}
		m.ram = o.RAM
	}
	return m.start(ctx, n.broker, o)
}

// Addrs returns where the node listens for clients: AMQP first, and in the clear before TLS.
func (n *Node) Addrs() (out []net.Addr) {
	for _, p := range n.ports {
		out = append(out, p.Addr())
	}
	return out
}

// Close stops the application and frees the data directory. If the disk hangs it gives up after a while; then the process is to end.
func (n *Node) Close() {
	n.gate.Lock()
	n.closing.Store(true) // no restart begins any more
	n.gate.Unlock()
	n.giveUp()
	if n.door != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		n.door.Close(ctx)
	}
	err := inTime(func() {
		n.change.Lock()
		n.stopApp()
		n.change.Unlock()
		n.restarts.Wait()
	})
	if n.health != nil {
		n.health.Close() // last, so that /readyz says what happens
	}
	if err != nil { // the data directory stays locked until the process has ended
		n.log.Error(err.Error())
		return
	}
	if n.lock != nil {
		if n.pidFile != "" {
			os.Remove(n.pidFile)
		}
		n.lock.Close() // the lock goes with it
	}
	if n.door != nil { // it had started
		n.log.Info("stopped")
	}
}

// closeDefinitions closes the definitions. Badger goes on trying for ever where it cannot write; but all that was answered for
// is synced, so a node that stops does not wait for that.
func (n *Node) closeDefinitions() {
	done, definitions := make(chan error, 1), n.meta
	go func() { done <- definitions.Close() }() // ends when Badger does, or with the process
	select {
	case err := <-done:
		if err != nil {
			n.log.Error("closing the definitions failed", "error", err)
		}
	case <-time.After(closeTimeout):
		n.log.Error("closing the definitions takes too long: the disk cannot be written")
	}
}

// lockData makes sure that there is a data directory and that this process is alone in it.
func (n *Node) lockData() error {
	dir := n.Settings().DataDir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make the data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("open the data directory's lock: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return fmt.Errorf("the data directory %s is in use by another process", dir)
	}
	n.lock = f
	return nil
}

// writePID tells who waits for this process which it is.
func (n *Node) writePID() error {
	file := n.Settings().PIDFile
	if file == "" {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(file), 0o755)
	if err == nil {
		err = os.WriteFile(file, []byte(strconv.Itoa(os.Getpid())), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write the process's number: %w", err)
	}
	n.pidFile = file
	return nil
}

// watch raises and clears the alarms of memory and disk, and ends the intervals of the statistics.
func (n *Node) watch() {
	defer n.tasks.Done()
	t := time.NewTicker(alarmEvery)
	defer t.Stop()
	turn := time.NewTimer(untilTurn(time.Now()))
	defer turn.Stop()
	for {
		select {
		case <-t.C:
			n.broker.Alarms.CheckMemory()
			n.checkDisk()
			TuneCollector()
			n.shrink()
			if m := n.member.Load(); m != nil {
				m.reportLease()
			}
		case now := <-turn.C:
			n.broker.Turn(now, n.levels())
			turn.Reset(untilTurn(now))
		case <-n.stop:
			return
		}
	}
}

func proxies(cfg *config.Config) front.Proxies {
	p := front.Proxies{Always: cfg.ProxyProtocol}
	for _, n := range cfg.ProxyTrusted {
		p.Trusted = append(p.Trusted, netip.MustParsePrefix(n)) // as config wrote it
	}
	return p
}

func clientLimits(cfg *config.Config) server.Limits {
	return server.Limits{Channels: cfg.ChannelMaxPerNode, ChannelMax: cfg.ChannelMax, Consumers: cfg.ConsumerMaxPerChannel}
}

// prepare sets the options of an accepted socket.
func prepare(c net.Conn, o config.TCP) error {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	t, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	if err := t.SetNoDelay(o.NoDelay); err != nil {
		return err
	}
	if err := t.SetKeepAlive(o.KeepAlive); err != nil {
		return err
	}
	if o.SendBuffer > 0 {
		if err := t.SetWriteBuffer(o.SendBuffer); err != nil {
			return err
		}
	}
	if o.ReceiveBuffer > 0 {
		return t.SetReadBuffer(o.ReceiveBuffer)
	}
	return nil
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
