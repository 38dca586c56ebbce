package node

import (
	"net"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/observability/metrics/health"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// openMetrics starts serving Prometheus metrics, unless their ports are disabled.
func (n *Node) openMetrics(name string, scrubber *scrub.Scrubber, before []service) error {
	id, err := member.ClusterID(n.broker)
	if err != nil {
		return err
	}
	ports, err := n.openServices("prometheus", n.cfg.Prometheus, n.certificates.of("prometheus.ssl"), before,
		"http/prometheus", "https/prometheus")
	if err != nil {
		return err
	}
	sources := []metrics.Source{metrics.Groups}
	if n.spans != nil {
		sources = append(sources, metrics.Spans(&n.spans.Exported, &n.spans.Dropped))
	}
	for _, p := range plugin.All() {
		sources = append(sources, p.Metrics...)
	}
	guard, pages := &rest.Guard{Broker: n.broker, Log: n.log}, metrics.New(metrics.Options{
		Broker: n.broker, Log: n.store, Links: n.allLinks, Host: n, Node: name, ClusterID: id,
		Version: CompatibleVersion, Path: n.cfg.Metrics.Path, PerObject: n.cfg.Metrics.PerObject,
		Scrubber: scrubber, Checker: n.checker, WarrenVersion: Version, Sources: sources,
	})
	n.metrics = n.monitor(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer guard.Recover(r) // a scrape asks queues, and may run them
		pages.ServeHTTP(w, r)
	}))
	for _, l := range ports {
		go n.metrics.Serve(l) // ends when metrics is closed
	}
	return nil
}

// openHealth starts serving health checks, unless they are disabled. They answer for the lifetime of the process.
func (n *Node) openHealth(cfg config.HTTP) error {
	if cfg.Addr() == "" {
		return nil
	}
	l, err := n.machine.Network.Listen(net.ListenConfig{}, cfg.Addr())
	if err != nil {
		return config.ListenError(cfg.Addr(), "health checks", "warren.health.port", err)
	}
	n.healthAddr = l.Addr()
	n.health = n.monitor(health.Handler(n.Unready))
	go n.health.Serve(n.preauth.NewHTTPPort("health").Listener(l, nil)) // ends when health is closed
	return nil
}

// monitor returns an HTTP server for the listeners of a preauth.Port. Its clients never log in.
func (n *Node) monitor(h http.Handler) *http.Server {
	s := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout: time.Minute, WriteTimeout: time.Minute,
		IdleTimeout: 2 * time.Minute, // longer than Prometheus waits between scrapes
		ErrorLog:    logging.ForHTTP(n.log)}
	preauth.LimitServer(s)
	return s
}

// Unready returns the reason why the node does not serve clients, "" if it does. It implements mgmt.Host.
func (n *Node) Unready() string {
	alarms := n.alarms.Load()
	if alarms == nil {
		return "the node is starting or stopping"
	}
	if n.closedToClients() {
		return "the node accepts no clients: its operator has taken it out of service"
	}
	if !n.hasQuorum() {
		return "no quorum: the node cannot reach a majority of the voters"
	}
	if fault := alarms.Resources().DiskFault; fault != "" {
		return "nothing can be written: " + fault
	}
	return ""
}

func (n *Node) closedToClients() bool {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	return n.suspended
}

// newSyncTimes returns a histogram for the durations of the message log's syncs, in microseconds.
func newSyncTimes() *stats.Histogram {
	return stats.NewHistogram(
		100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000,
	)
}
