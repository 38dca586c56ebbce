package dev

import (
	"cmp"
	"fmt"
	"net"
	"strings"
	"text/tabwriter"

	"github.com/warrenmq/warren/internal/node"
)

// welcome prints all addresses, a column for each node, and what to do next.
func (b *broker) welcome() {
	b.say("Warren %s is ready.\n", node.Version)
	table := tabwriter.NewWriter(b.Out, 0, 0, 3, ' ', 0)
	row := func(title string, cell func(*process) string) {
		fmt.Fprint(table, "  ", title)
		for _, p := range b.nodes {
			fmt.Fprint(table, "\t", cell(p))
		}
		fmt.Fprintln(table)
	}
	if b.Nodes > 1 {
		row("", func(p *process) string { return p.name })
	}
	for i, a := range node.Addresses(b.nodes[0].cfg) {
		row(strings.TrimPrefix(a.Purpose, "the "), func(p *process) string { return shown(node.Addresses(p.cfg)[i]) })
	}
	row("log", func(p *process) string { return p.stem + ".log" })
	table.Flush()

	b.say("\nAMQP is 0-9-1 and 1.0, so it serves JMS too. 'mqctl doctor' says why a client is refused.")
	cfg, host := b.nodes[0].cfg, net.ParseIP(b.Host)
	if cfg.DefaultUser == "guest" && cfg.DefaultPass == "guest" && (host.IsLoopback() || host.IsUnspecified()) {
		b.say("On this machine, log in as guest with the password guest. Most clients need no login at all.")
	}
	if !host.IsLoopback() {
		b.say("Other machines connect to %s, as %s with your password or as a user from 'mqctl user add'.",
			b.publicHosts(), admin)
	} else {
		b.say("To let other machines in, add --host 0.0.0.0 --password SECRET.")
	}
	if b.Keys != nil {
		b.say("Every queue is on all nodes. The keys 0 to %d kill a node, and start it again.", b.Nodes-1)
	} else if b.Nodes > 1 {
		b.say("Every queue is on all nodes. To kill one: kill -9 \"$(cat %s.pid)\"", b.nodes[0].stem)
	}
	b.say("Ctrl-C stops the broker. Its data stay in %s.", b.Dir)
}

// shown returns an address as a person on this machine would type it.
func shown(a node.Address) string {
	host, port, _ := net.SplitHostPort(a.Addr)
	if host == "" || host == loopback || net.ParseIP(host).IsUnspecified() {
		host = "localhost"
	}
	addr := net.JoinHostPort(host, port)
	if a.Setting == "management.tcp.port" {
		return "http://" + addr + "/"
	}
	return addr
}

// publicHosts returns the addresses at which other machines can reach the broker.
func (b *broker) publicHosts() string {
	if !net.ParseIP(b.Host).IsUnspecified() {
		return b.Host
	}
	var hosts []string
	all, _ := net.InterfaceAddrs() // without them the user has to look the address up
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			hosts = append(hosts, n.IP.String())
		}
	}
	return cmp.Or(strings.Join(hosts, " or "), "this machine")
}
