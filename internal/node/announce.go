package node

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/status"
)

// These variables describe the program. Its main function sets them before it starts a node.
var (
	// Version is Warren's own version. The management API and the metrics show it beside CompatibleVersion.
	Version = versions.Release
	// AnnouncePlugins makes the log list RabbitMQ's plugins after each start, as rabbitmq-server does.
	AnnouncePlugins bool
)

// announce logs that the node is ready, in the words that start scripts and Testcontainers wait for.
func (n *Node) announce() {
	if n.api.Load() == nil {
		return
	}
	line := "Server startup complete"
	if AnnouncePlugins {
		plugins := rabbitmq.BuiltinPlugins
		line += fmt.Sprintf("; %d plugins started.\n * %s", len(plugins), strings.Join(plugins, "\n * "))
	}
	n.log.Info(line)
}

// Welcome tells a person on this machine where to connect: "amqp://localhost:5672, http://localhost:15672
// (guest/guest); MQTT on port 1883". The login is named only if it works at these addresses. The result is "" while the
// application is stopped, and if the node has no listener for AMQP or management.
func (n *Node) Welcome() string {
	n.change.Lock()
	defer n.change.Unlock()
	if n.api.Load() == nil {
		return ""
	}
	all := n.Listeners()
	var urls []string
	loopback := true
	for _, protocols := range [][]string{{"amqp", "amqp/ssl"}, {"http", "https"}} {
		i := slices.IndexFunc(all, func(l status.Listener) bool { return slices.Contains(protocols, l.Protocol) })
		if i < 0 {
			continue
		}
		host, port, _ := net.SplitHostPort(all[i].Addr.String())
		ip := net.ParseIP(host)
		if ip.IsUnspecified() || host == "127.0.0.1" {
			host = "localhost"
		} else if !ip.IsLoopback() {
			loopback = false
		}
		url := strings.Replace(all[i].Protocol, "/ssl", "s", 1) + "://" + net.JoinHostPort(host, port)
		if strings.HasPrefix(url, "http") {
			url += n.cfg.API.PathPrefix
		}
		urls = append(urls, url)
	}
	line := strings.Join(urls, ", ")
	if line != "" && n.guestWorks(loopback) {
		line += " (guest/guest)"
	}
	for _, p := range n.ports() {
		if _, port, _ := net.SplitHostPort(p.Addr().String()); line != "" && p.Name != config.AMQPName && !p.optional {
			line += "; " + p.purpose + " on port " + port
		}
	}
	return line
}

// guestWorks reports whether guest can log in with the password guest, from a loopback address or from another address.
// No other back end is asked, because the start must not wait for its server. n.change is held.
func (n *Node) guestWorks(loopback bool) bool {
	const guest = "guest"
	user, exists := n.users.User(guest)
	session, trusted := n.users.Trusted(guest)
	if !exists || !trusted || !user.HasPassword(guest) {
		return false
	}
	if !loopback && slices.Contains(n.users.LoopbackUsers(), guest) {
		return false
	}
	return n.cfg.Backends.Chain[0].Authn == config.BackendInternal && slices.Contains(n.cfg.Mechanisms, "PLAIN") &&
		len(user.Tags) > 0 && session.MayOpen("/")
}
