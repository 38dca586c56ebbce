package dev

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node"
)

const (
	// nodeStep is the distance between the ports of two nodes. With a step of 1, the web pages of the third node would
	// have the port of STOMP over WebSocket.
	nodeStep = 100
	// The offsets that keep all ports between 1024 and 65535.
	minOffset, maxOffset = -800, 3500

	clusterPort = "25672"
	loopback    = "127.0.0.1"
)

// check refuses options that cannot work.
func (o *Options) check() error {
	switch {
	case !slices.Contains([]int{1, 3, 5}, o.Nodes):
		return fmt.Errorf("--nodes is 1, 3 or 5, not %d", o.Nodes)
	case o.PortOffset < minOffset || o.PortOffset > maxOffset:
		return fmt.Errorf("--port-offset is between %d and %d, not %d", minOffset, maxOffset, o.PortOffset)
	case net.ParseIP(o.Host) == nil:
		return fmt.Errorf("--host is an IP address of this machine, or 0.0.0.0 for all of them, not %q", o.Host)
	case o.Password == "guest":
		return errors.New("everybody knows the password guest: choose another with --password")
	}
	return nil
}

// settings returns the text of the settings file of node i. secret is that of the cluster.
func (o *Options) settings(i int, secret string) string {
	var text strings.Builder
	set := func(key, value string) { fmt.Fprintf(&text, "%s = %s\n", key, value) }
	port := func(usual string, node int) string {
		n, _ := strconv.Atoi(usual) // the protocols name their ports by numbers
		return strconv.Itoa(n + o.PortOffset + node*nodeStep)
	}
	http := func(prefix, host, usual string) {
		set(prefix+".ip", host)
		set(prefix+".port", port(usual, i))
	}
	text.WriteString("# warren dev writes this file at each start. Put your own settings into a file for --config.\n")
	for _, p := range config.PortSets() {
		set(p.Prefix+"listeners.tcp.default", net.JoinHostPort(o.Host, port(p.Port, i)))
	}
	for _, p := range config.WebProtocols() {
		http(p.Prefix+".tcp", o.Host, p.Port)
	}
	http("management.tcp", o.Host, "15672")
	http("prometheus.tcp", loopback, "15692") // these two ask for no login
	http("warren.health", loopback, "15673")
	if o.Nodes == 1 {
		return text.String()
	}
	set("warren.node_name", nodeName(i)+"@localhost")
	set("warren.cluster_secret", secret)
	set("warren.cluster_listen", net.JoinHostPort(loopback, port(clusterPort, i)))
	for other := range o.Nodes {
		set(fmt.Sprint("cluster_formation.classic_config.nodes.", other),
			net.JoinHostPort(loopback, port(clusterPort, other)))
	}
	set("default_policies.operator.mirrored.apply_to", "classic_queues")
	set("default_policies.operator.mirrored.classic_queues.ha_mode", "all")
	return text.String()
}

func nodeName(i int) string { return "node" + strconv.Itoa(i) }

// secret returns the cluster's secret, which is made at the first start.
func (o *Options) secret() (string, error) {
	file := filepath.Join(o.Dir, "secret")
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		text = []byte(rand.Text())
		err = os.WriteFile(file, text, 0o600)
	}
	return strings.TrimSpace(string(text)), err
}

// checkExposure refuses settings under which another machine could reach a broker that has only the default password.
func (o *Options) checkExposure(cfg *config.Config) error {
	all := node.Addresses(cfg)
	i := slices.IndexFunc(all, func(a node.Address) bool { return !isLoopback(a.Addr) })
	if i < 0 {
		return nil
	}
	open := fmt.Sprintf("other machines could reach %s at %s", all[i].Purpose, all[i].Addr)
	if o.Password == "" {
		return fmt.Errorf("%s, and the only password is the default: add --password SECRET, which creates the user %s "+
			"for them", open, admin)
	}
	known := []string{"guest"} // the users who may have the default password; the folder may be older than the settings
	if cfg.DefaultPass == "guest" {
		known = append(known, cfg.DefaultUser)
	}
	for _, user := range known {
		if !slices.Contains(cfg.LoopbackUsers, user) {
			return fmt.Errorf("%s and log in as %s with the default password: set loopback_users.%[2]s = true, and "+
				"use the user %s", open, user, admin)
		}
	}
	return nil
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// checkPorts makes sure that the node can listen. Otherwise another broker would answer in its place.
func (o *Options) checkPorts(cfg *config.Config) error {
	for _, a := range node.Addresses(cfg) {
		l, err := net.Listen("tcp", a.Addr)
		if err == nil {
			l.Close()
			continue
		}
		flag := "--host"
		if errors.Is(err, syscall.EADDRINUSE) {
			flag = fmt.Sprint("--port-offset ", (o.PortOffset+1000)%maxOffset)
		}
		return config.ListenError(a.Addr, a.Purpose, flag, err)
	}
	return nil
}
