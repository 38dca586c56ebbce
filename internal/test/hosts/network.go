package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// A Network is a switch with the hosts connected to it.
type Network struct {
	Hosts []*Host
	hub   *Host
	wan   *wan // nil until Slow is called
}

var (
	ipTool  = []string{"ip", "-batch", "-"}
	nftTool = []string{"nft", "-f", "-"}
)

// NewNetwork returns a network without hosts. The error names a feature that this machine lacks. Call Close when it is
// no longer needed.
func NewNetwork() (*Network, error) {
	for _, tool := range [][]string{ipTool, nftTool} {
		if _, err := exec.LookPath(tool[0]); err != nil {
			return nil, fmt.Errorf("there is no %s command (Debian's packages iproute2 and nftables)", tool[0])
		}
	}
	hub, err := newHost("hub")
	if err != nil {
		return nil, err
	}
	n := &Network{hub: hub}
	if err := errors.Join(
		hub.script(ipTool, "link add name hub type bridge", "link set hub up"),
		hub.script(nftTool, "flush ruleset"), // checks that it works
	); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// Add connects a new host, with the address ip on eth0. All addresses that begin with 10 are in the same subnet.
func (n *Network) Add(name, ip string) (*Host, error) {
	h, err := newHost(name)
	if err != nil {
		return nil, err
	}
	n.Hosts = append(n.Hosts, h)
	h.IP, h.port = ip, fmt.Sprint("port", len(n.Hosts))
	return h, errors.Join(
		n.hub.script(ipTool,
			fmt.Sprintf("link add name %s type veth peer name eth0 netns /proc/%d/fd/%d",
				h.port, os.Getpid(), h.net.Fd()),
			fmt.Sprintf("link set %s up master hub", h.port)),
		h.script(ipTool, "link set lo up", "link set eth0 up", fmt.Sprintf("address add %s/8 dev eth0", ip)))
}

// Plug disconnects the host's cable, or connects it again.
func (n *Network) Plug(h *Host, in bool) error {
	state := "down"
	if in {
		state = "up"
	}
	return n.hub.script(ipTool, fmt.Sprintf("link set %s %s", h.port, state))
}

// A Way is the direction from one host to another.
type Way struct{ From, To *Host }

// Cut drops all packets in these directions, and no others.
func (n *Network) Cut(ways ...Way) error { return n.filter(ways, "drop") }

// Reset is like Cut, but answers TCP packets with a reset, so that connections end at once. Cut ends it too.
func (n *Network) Reset(ways ...Way) error {
	return n.filter(ways, "tcp flags rst accept", "meta l4proto tcp reject with tcp reset", "drop")
}

// filter applies rules of nftables to the packets in these directions, in place of all earlier rules.
func (n *Network) filter(ways []Way, rules ...string) error {
	for _, h := range n.Hosts {
		lines := []string{"flush ruleset", "table inet faults {", "chain input {", "type filter hook input priority 0;"}
		for _, w := range ways {
			for _, rule := range rules {
				if w.To == h {
					lines = append(lines, fmt.Sprintf("ip saddr %s %s;", w.From.IP, rule))
				}
			}
		}
		if err := h.script(nftTool, append(lines, "}", "}")...); err != nil {
			return err
		}
	}
	return nil
}

// Close ends all hosts and the processes on them.
func (n *Network) Close() {
	if n.wan != nil {
		n.wan.close()
	}
	for _, h := range append(n.Hosts, n.hub) {
		h.close()
	}
}
