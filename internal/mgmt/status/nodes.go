package status

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/machine/sysmon"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats/process"
)

func (api *API) listNodes(r *rest.Request) error {
	all := append(r.OtherNodes(), rest.ClusterNode{Name: r.Node()})
	slices.SortFunc(all, func(a, b rest.ClusterNode) int { return cmp.Compare(a.Name, b.Name) })
	reported := map[string][]byte{}
	wanted := r.URL.Query()
	if c := wanted.Get("columns"); c != "" {
		wanted.Set("columns", c+","+wanted.Get("sort"))
	}
	for _, a := range r.AskPeers(r.AsPeerRequest().Unfiltered(wanted.Get("columns"))) {
		if items, _, _, err := a.List(); err == nil && len(items) == 1 {
			reported[a.Node] = items[0]
		}
	}
	name := func(n rest.ClusterNode) string { return n.Name }
	return rest.WriteList(r, view.Source[rest.ClusterNode]{
		Items: all,
		Name:  name,
		Put: func(e *view.Encoder, n rest.ClusterNode) {
			switch {
			case n.Name == r.Node():
				api.writeNode(r, e)
			case reported[n.Name] != nil:
				rest.WritePeerObject(e, reported[n.Name])
			default:
				writeUnreachableNode(r, e, &n)
			}
		},
	})
}

func (api *API) getNode(r *rest.Request) error {
	for _, n := range r.OtherNodes() {
		if n.Name != r.Param("node") {
			continue
		}
		if n.Running {
			if err := r.Forward(n.Name); err != rest.ErrPeerUnreachable {
				return err
			}
		}
		return r.WriteObject(func(e *view.Encoder) { writeUnreachableNode(r, e, &n) })
	}
	if r.Param("node") != r.Node() {
		return rest.ErrNotFound
	}
	return r.WriteObject(func(e *view.Encoder) {
		api.writeNode(r, e)
		if r.QueryBool("memory") {
			writeMemory(e)
		}
	})
}

// goroutinesMax is reported in place of RabbitMQ's limit for processes. In fact there is no limit.
const goroutinesMax = 1 << 20

func (api *API) writeNode(r *rest.Request, e *view.Encoder) {
	b, cfg, u := r.Broker(), api.Settings(), process.Read()
	res := b.Alarms.Resources()
	e.EmptyArrays("partitions", "cluster_links")
	applications := [][3]string{{"rabbit", product, api.Version}, {"runtime", "Go", runtime.Version()}}
	for _, a := range view.Objects(e, "applications", applications) {
		e.String("name", a[0])
		e.String("description", a[1])
		e.String("version", a[2])
	}
	e.String("warren_version", api.WarrenVersion)
	e.String("os_pid", strconv.Itoa(os.Getpid()))
	e.Int("fd_total", int64(u.FileLimit))
	e.Int("sockets_total", int64(u.FileLimit))
	e.Int("mem_limit", res.MemoryLimit)
	e.Bool("mem_alarm", res.MemoryAlarm)
	e.String("mem_calculation_strategy", "allocated")
	e.Int("disk_free_limit", res.DiskLimit)
	e.Bool("disk_free_alarm", res.DiskAlarm)
	if n := len(b.Logs.Quarantined()); n > 0 {
		e.Int("queues_quarantined", int64(n))
	}
	e.Int("proc_total", goroutinesMax)
	e.String("rates_mode", cfg.API.RatesMode)
	e.Int("uptime", time.Since(process.Started).Milliseconds())
	e.Int("run_queue", 0)
	e.Int("processors", int64(sysmon.Procs()))
	writeExchangeTypes(e)
	writeMechanisms(e, cfg.Mechanisms)
	api.writeContexts(r, e, nil)
	e.Strings("log_files", api.Host.LogFiles())
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		dir = cfg.DataDir
	}
	e.String("db_dir", dir)
	e.Strings("config_files", cfg.Files())
	e.Int("net_ticktime", 60)
	e.Strings("enabled_plugins", rabbitmq.BuiltinPlugins)
	writeMembership(r, e)
	e.Bool("running", true)
	e.Bool("being_drained", api.Host.Draining())
	e.String("name", r.Node())
	l := b.Totals.Snapshot()
	statistics.Write(e, &l, r.Stats.Node, statistics.NodeGauges)
	statistics.Write(e, &l, r.Stats.Node, statistics.NodeCounters)
	statistics.Write(e, &l, r.Stats.Node, statistics.Churn)
	statistics.WriteLatency(e, "confirm_latency", b.Totals.ConfirmTimes, b.Totals.Now(), r.Stats.Node)
	statistics.WriteLatency(e, "disk_sync_latency", b.Totals.SyncTimes, b.Totals.Now(), r.Stats.Node)
}

func writeMechanisms(e *view.Encoder, names []string) {
	for _, m := range view.Objects(e, "auth_mechanisms", names) {
		e.String("name", m)
		e.String("description", "SASL "+m)
		e.Bool("enabled", true)
	}
}

// writeContexts writes the HTTP listeners of this node, and the other nodes' listeners in more.
func (api *API) writeContexts(r *rest.Request, e *view.Encoder, more []any) {
	if !e.Array("contexts") {
		return
	}
	for _, l := range api.Host.Listeners() {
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
		e.EmptyArrays("ssl_opts")
		e.String("node", r.Node())
		e.String("description", description)
		e.String("path", r.PathPrefix()+"/")
		e.String("ip", host)
		e.String("port", port)
		e.End()
	}
	for _, c := range more {
		e.Value("", c)
	}
	e.End()
}

func (api *API) writeListeners(r *rest.Request, e *view.Encoder, more []any) {
	if !e.Array("listeners") {
		return
	}
	for _, l := range api.Host.Listeners() {
		host, _, _ := net.SplitHostPort(l.Addr.String())
		e.Object("")
		e.String("node", r.Node())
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

// writeMembership writes this node's role in its cluster. A single node is a disc node.
func writeMembership(r *rest.Request, e *view.Encoder) {
	if c := r.Cluster(); c != nil {
		for _, n := range c.Nodes() {
			if n.Name == r.Node() {
				e.String("type", n.Type)
				writeAssignments(e, c, &n)
				e.Strings("slow_mirrors", slowMirrors(r))
				return
			}
		}
	}
	e.String("type", "disc")
}

// slowMirrors returns the nodes that this node has found slow.
func slowMirrors(r *rest.Request) (names []string) {
	if c := r.Cluster(); c != nil {
		for _, n := range c.Nodes() {
			if n.Slow {
				names = append(names, n.Name)
			}
		}
	}
	return names
}

// writeAssignments writes a node's responsibilities for queues. These members are Warren's own.
func writeAssignments(e *view.Encoder, c rest.Cluster, n *rest.ClusterNode) {
	e.Bool("lease", n.Lease)
	e.Int("queues_led", int64(n.Leads))
	e.Int("queues_held", int64(n.Copies))
	e.Int("queues_behind", int64(c.QueuesBehind()[n.Name]))
}

// writeUnreachableNode writes the known facts about a node that does not answer.
func writeUnreachableNode(r *rest.Request, e *view.Encoder, n *rest.ClusterNode) {
	e.Strings("partitions", nil)
	e.String("type", n.Type)
	if c := r.Cluster(); c != nil {
		writeAssignments(e, c, n)
	}
	e.Bool("running", false)
	e.Bool("being_drained", n.Draining)
	e.String("name", n.Name)
}
