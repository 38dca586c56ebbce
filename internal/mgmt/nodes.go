package mgmt

import (
	"cmp"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/stats/process"
)

// A Host provides information about the node that the broker does not have.
type Host interface {
	Settings() *config.Config // the present settings
	Listeners() []Listener
	LogFiles() []string
	Unready() string  // reason why the node does not serve clients; "": it does
	Cluster() Cluster // nil for a single node
	Linker
	Operations
}

// A Listener is an address at which the node accepts connections.
type Listener struct {
	Protocol     string // RabbitMQ's name: amqp, amqp/ssl, http, https, http/prometheus
	Addr         net.Addr
	Certificates []*x509.Certificate // the server's own first; nil without TLS
}

func (l *Listener) port() int {
	if a, ok := l.Addr.(*net.TCPAddr); ok {
		return a.Port
	}
	return 0
}

var (
	levels = []number{
		named("mem_used", stats.MemoryUsed), named("fd_used", stats.FilesUsed),
		named("sockets_used", stats.SocketsUsed), named("proc_used", stats.Goroutines),
		named("disk_free", stats.DiskFree),
	}
	work = []number{
		named("gc_num", stats.Collections), named("gc_bytes_reclaimed", stats.CollectedBytes),
		named("context_switches", stats.ContextSwitches), named("io_sync_count", stats.DiskSyncs),
		named("io_write_count", stats.DiskCommits), named("io_write_bytes", stats.DiskWrittenBytes),
		named("msg_store_read_count", stats.DiskReads), named("msg_store_write_count", stats.DiskWrites),
	}
)

func (r *request) nodes() error {
	all := append(r.otherNodes(), ClusterNode{Name: r.srv.opt.Node})
	slices.SortFunc(all, func(a, b ClusterNode) int { return cmp.Compare(a.Name, b.Name) })
	told := map[string][]byte{}
	wanted := r.URL.Query()
	if c := wanted.Get("columns"); c != "" {
		wanted.Set("columns", c+","+wanted.Get("sort"))
	}
	for _, a := range r.ask(r.peers(), r.same().whole(wanted.Get("columns"))) {
		if items, _, _, err := a.list(); err == nil && len(items) == 1 {
			told[a.node] = items[0]
		}
	}
	name := func(n ClusterNode) string { return n.Name }
	return list(r, view.Source[ClusterNode]{Items: all, Name: name, Put: func(e *view.Encoder, n ClusterNode) {
		switch {
		case n.Name == r.srv.opt.Node:
			r.putNode(e)
		case told[n.Name] != nil:
			putObject(e, told[n.Name])
		default:
			r.putSilentNode(e, &n)
		}
	}})
}

func (r *request) oneNode() error {
	for _, n := range r.otherNodes() {
		if n.Name != r.arg("node") {
			continue
		}
		if n.Running {
			if err := r.relay(n.Name); err != errSilent {
				return err
			}
		}
		return r.object(func(e *view.Encoder) { r.putSilentNode(e, &n) })
	}
	if r.arg("node") != r.srv.opt.Node {
		return errNotFound
	}
	return r.object(func(e *view.Encoder) {
		r.putNode(e)
		if r.flag("memory") {
			putMemory(e)
		}
	})
}

// goroutinesMax is reported in place of RabbitMQ's limit for processes. In fact there is no limit.
const goroutinesMax = 1 << 20

func (r *request) putNode(e *view.Encoder) {
	b, cfg, u := r.srv.opt.Broker, r.srv.opt.Host.Settings(), process.Read()
	res := b.Alarms.Resources()
	putNone(e, "partitions", "cluster_links")
	if e.Array("applications") {
		for _, a := range [][3]string{{"rabbit", product, r.srv.opt.Version}, {"runtime", "Go", runtime.Version()}} {
			e.Object("")
			e.String("name", a[0])
			e.String("description", a[1])
			e.String("version", a[2])
			e.End()
		}
		e.End()
	}
	e.String("os_pid", strconv.Itoa(os.Getpid()))
	e.Int("fd_total", int64(u.FileLimit))
	e.Int("sockets_total", int64(u.FileLimit))
	e.Int("mem_limit", res.MemoryLimit)
	e.Bool("mem_alarm", res.MemoryAlarm)
	e.String("mem_calculation_strategy", "allocated")
	e.Int("disk_free_limit", res.DiskLimit)
	e.Bool("disk_free_alarm", res.DiskAlarm)
	if n := len(b.Quarantined()); n > 0 {
		e.Int("queues_quarantined", int64(n))
	}
	e.Int("proc_total", goroutinesMax)
	e.String("rates_mode", cfg.API.RatesMode)
	e.Int("uptime", time.Since(process.Started).Milliseconds())
	e.Int("run_queue", 0)
	e.Int("processors", int64(runtime.GOMAXPROCS(0)))
	putExchangeTypes(e)
	if e.Array("auth_mechanisms") {
		for _, m := range cfg.Mechanisms {
			e.Object("")
			e.String("name", m)
			e.String("description", "SASL "+m)
			e.Bool("enabled", true)
			e.End()
		}
		e.End()
	}
	r.putContexts(e, nil)
	e.Strings("log_files", r.srv.opt.Host.LogFiles())
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		dir = cfg.DataDir
	}
	e.String("db_dir", dir)
	e.Strings("config_files", cfg.Files())
	e.Int("net_ticktime", 60)
	e.Strings("enabled_plugins", rabbitmq.Built)
	r.putMembership(e)
	e.Bool("running", true)
	e.Bool("being_drained", r.srv.opt.Host.Draining())
	e.String("name", r.srv.opt.Node)
	l := b.Statistics()
	putNumbers(e, &l, r.past.node, levels)
	putNumbers(e, &l, r.past.node, work)
	putNumbers(e, &l, r.past.node, churn)
	putTimes(e, "confirm_latency", b.ConfirmTimes(), b.Tick(), r.past.node)
	putTimes(e, "disk_sync_latency", b.SyncTimes(), b.Tick(), r.past.node)
}

// putContexts writes the HTTP listeners of this node, and those in more.
func (r *request) putContexts(e *view.Encoder, more []any) {
	if !e.Array("contexts") {
		return
	}
	for _, l := range r.srv.opt.Host.Listeners() {
		description := map[string]string{
			"http":             "RabbitMQ Management",
			"https":            "RabbitMQ Management",
			"http/prometheus":  "RabbitMQ Prometheus",
			"https/prometheus": "RabbitMQ Prometheus",
		}[l.Protocol]
		if description == "" {
			continue
		}
		host, port, _ := net.SplitHostPort(l.Addr.String())
		e.Object("")
		putNone(e, "ssl_opts")
		e.String("node", r.srv.opt.Node)
		e.String("description", description)
		e.String("path", r.srv.prefix+"/")
		e.String("ip", host)
		e.String("port", port)
		e.End()
	}
	for _, c := range more {
		e.Value("", c)
	}
	e.End()
}

func (r *request) putListeners(e *view.Encoder, more []any) {
	if !e.Array("listeners") {
		return
	}
	for _, l := range r.srv.opt.Host.Listeners() {
		host, _, _ := net.SplitHostPort(l.Addr.String())
		e.Object("")
		e.String("node", r.srv.opt.Node)
		e.String("protocol", l.Protocol)
		e.String("ip_address", host)
		e.Int("port", int64(l.port()))
		if e.Object("socket_opts") {
			e.End()
		}
		e.Bool("tls", l.Certificates != nil)
		e.End()
	}
	for _, l := range more {
		e.Value("", l)
	}
	e.End()
}
