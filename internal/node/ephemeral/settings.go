package ephemeral

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/config"
)

// source is the place of the settings that this package chooses, in messages and lists.
const source = "ephemeral broker"

// refused are the prefixes of settings that would connect the broker to another cluster, or move its management port.
var refused = []string{"cluster_formation.", "warren.cluster_secret", "management.listener."}

// loadSettings reads the caller's settings, and overrides those that the node cannot share with other brokers.
func (n *Node) loadSettings() (err error) {
	o := &n.broker.options
	n.cfg, n.warnings, err = config.Sources{Files: o.Files, Flags: n.overrides()}.Load()
	if err != nil {
		return err
	}
	for _, p := range config.WebProtocols() {
		// The broker has no URL for WebSocket. So a test chooses a port itself, by asking for a loopback address.
		if w := n.cfg.WebSocketOf(p.Prefix); w.Port != "" && !isLoopback(w.IP) {
			w.IP, w.Port = host, "0"
		}
	}
	n.cfg.Definitions.WithDefaults = true // the URLs name the default user
	var faults []error
	for _, v := range n.cfg.Values() {
		isRefused := slices.ContainsFunc(refused, func(prefix string) bool { return strings.HasPrefix(v.Key, prefix) })
		if isRefused && v.Where != "" && v.Where != source {
			faults = append(faults, fmt.Errorf("%s: a broker for tests cannot use %s: remove it", v.Where, v.Key))
		}
	}
	for _, w := range n.warnings {
		if w.Misspelling != "" {
			faults = append(faults, errors.New(w.Where+": "+w.Misspelling))
		} else if o.Strict && !w.Known {
			faults = append(faults, errors.New(w.String()))
		}
	}
	return errors.Join(faults...)
}

// overrides returns the settings that give the node its own name, ports and folder.
func (n *Node) overrides() (list []config.Assignment) {
	b := n.broker
	set := func(key, value string) {
		list = append(list, config.Assignment{Where: source, Key: key, Value: value})
	}
	name := "warren" + strconv.Itoa(n.index)
	set("warren.node_name", name+"@localhost")
	set("warren.data_dir", filepath.Join(b.options.Dir, name))
	for _, p := range config.PortSets() {
		set(p.Prefix+"listeners.tcp", "none")
		set(p.Prefix+"listeners.tcp.ephemeral", n.Addr(p.Name))
	}
	set("stream.advertised_host", host)
	set("stream.advertised_port", strconv.Itoa(n.ports[config.StreamName].number))
	set("management.tcp.ip", host)
	set("management.tcp.port", strconv.Itoa(n.ports[managementPort].number))
	set("prometheus.tcp.port", "none")
	set("warren.health.port", "none")
	if b.options.Definitions != "" {
		set("load_definitions", b.options.Definitions)
		set("definitions.skip_if_unchanged", "true") // so that a restart does not bring deleted queues back
	}
	if len(b.Nodes) == 1 {
		return list
	}
	set("warren.cluster_secret", b.secret)
	set("warren.cluster_listen", n.Addr(clusterPort))
	set("warren.cluster_address", host)
	set("cluster_formation.target_cluster_size_hint", strconv.Itoa(len(b.Nodes)))
	set("cluster_formation.discovery_retry_interval", "50")
	for i, other := range b.Nodes {
		set("cluster_formation.classic_config.nodes."+strconv.Itoa(i+1), other.Addr(clusterPort))
	}
	return list
}
