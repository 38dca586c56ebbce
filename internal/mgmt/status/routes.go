// Package status has the calls of the management API that describe nodes: the overview, nodes and their memory, health
// checks, security checks, features and settings. internal/mgmt serves its Routes. The package changes no setting, and
// no definition except that the aliveness test declares its queue. The probes /healthz and /readyz are in
// internal/observability/metrics/health.
package status

import (
	"crypto/x509"
	"net"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/queue"
)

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

// A Host provides the facts about the node that the broker does not have.
type Host interface {
	Listeners() []Listener
	LogFiles() []string
	Unready() string // reason why the node does not serve clients; "": it does
	Draining() bool  // reports whether the node is in maintenance
}

// An API has what the handlers need besides the request.
type API struct {
	Host          Host
	Users         *auth.Store
	Settings      func() *config.Config // returns the current settings
	Version       string                // of the compatible RabbitMQ
	WarrenVersion string

	FixedOperatorPolicies bool // operator policies may be changed only through the control socket

	loginsAtReset atomic.Pointer[[]totals.Logins] // the counters of logins at their last reset; nil: none yet
}

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("overview", rest.Management, api.getOverview),
		rest.Get("warren/drain", rest.Admin, previewDrain),
		rest.Get("version", rest.Management, api.getVersion),
		rest.Get("nodes", rest.Monitor, api.listNodes),
		rest.Get("nodes/{node}", rest.Monitor, api.getNode),
		rest.Get("nodes/{node}/memory", rest.Monitor, rest.OnNode(getNodeMemory)),
		rest.Get("nodes/{node}/memory/relative", rest.Monitor, rest.OnNode(getNodeMemoryRelative)),
		rest.Get("config/effective", rest.Admin, api.listEffectiveSettings),
		rest.Get("extensions", rest.Management, listNothing),
		rest.Get("feature-flags", rest.Management, listFeatureFlags),
		rest.Put("feature-flags/{name}/enable", rest.Admin, enableFeature),
		rest.Get("deprecated-features", rest.Management, listDeprecated),
		rest.Get("deprecated-features/used", rest.Management, listDeprecatedInUse),
		rest.Delete("reset", rest.Admin, rest.OnAllNodes(resetStatistics)),
		rest.Delete("reset/{node}", rest.Admin, rest.OnNode(resetStatistics)),

		rest.Get("aliveness-test/{vhost}", rest.VHostUser, checkAlive),
		rest.Get("healthchecks/node", rest.Management, checkNode),
		rest.Get("healthchecks/node/{node}", rest.Management, rest.OnNode(checkNode)),
		rest.Get("auth/attempts/{node}", rest.Monitor, rest.OnNode(api.listLoginAttempts)),
		rest.Delete("auth/attempts/{node}", rest.Admin, rest.OnNode(api.resetLoginAttempts)),
		rest.Get("auth/attempts/{node}/source", rest.Monitor, listNothing),

		rest.Get("health/checks/is-in-service", rest.Management, api.checkInService),
		rest.Get("health/checks/ready-to-serve-clients", rest.Management, api.checkReady),
		rest.Get("health/checks/below-node-connection-limit", rest.Management, api.checkConnectionLimit),
		rest.Get("health/checks/alarms", rest.Management, checkAlarms),
		rest.Get("health/checks/local-alarms", rest.Management, checkLocalAlarms),
		rest.Get("health/checks/certificate-expiration/{within}/{unit}", rest.Management, api.checkCertificates),
		rest.Get("health/checks/port-listener/{port}", rest.Management, api.checkPort),
		rest.Get("health/checks/protocol-listener/{protocol}", rest.Management, api.checkProtocol),
		rest.Get("health/checks/virtual-hosts", rest.Management, checkResponds),
		rest.Get("health/checks/node-is-mirror-sync-critical", rest.Management, checkCritical(queue.Classic)),
		rest.Get("health/checks/node-is-quorum-critical", rest.Management, checkCritical(queue.Quorum)),
		rest.Get("health/checks/quorum-queues-without-elected-leaders/all-vhosts", rest.Management, checkLeaders),
		rest.Get("health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}", rest.Management,
			checkLeaders),
		rest.Get("health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}", rest.VHostReader, checkLeaders),
		rest.Get("health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}",
			rest.VHostReader, checkLeaders),
		rest.Get("health/checks/metadata-store/initialized", rest.Management, checkResponds),
		rest.Get("health/checks/metadata-store/initialized/with-data", rest.Management, checkResponds),
		rest.Get("health/checks/reached-target-cluster-size", rest.Management, api.checkSize),

		rest.Get("warren/security", rest.Admin, api.checkSecurity),
		rest.Get("warren/message-sizes", rest.Monitor, listMessageSizes),
		rest.Get("warren/stuck", rest.Admin, listStuckGoroutines),
		rest.Get("warren/threads", rest.Admin, measureThreads),
	}
}
