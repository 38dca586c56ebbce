package ephemeral

import (
	"io"
	"net"
	"strconv"

	"github.com/warrenmq/warren/internal/config"
)

// host is the address of all listeners.
const host = "127.0.0.1"

func isLoopback(ip string) bool { return ip == "localhost" || net.ParseIP(ip).IsLoopback() }

// onLoopback moves an address to host, unless it is a loopback address. All ports of a node pass it, whatever setting
// has asked for them.
func onLoopback(address string) string {
	ip, number, _ := net.SplitHostPort(address) // the settings are checked
	if isLoopback(ip) {
		return address
	}
	return net.JoinHostPort(host, number)
}

// The ports that are not for a client protocol.
const managementPort, clusterPort = "management", "cluster"

// A port is a TCP port that a node keeps for all its runs.
type port struct {
	number      int
	reservation io.Closer // keeps the system from giving the port to others; may be nil
}

func (p port) addr() string { return net.JoinHostPort(host, strconv.Itoa(p.number)) }

// release may be called twice.
func (p port) release() {
	if p.reservation != nil {
		p.reservation.Close()
	}
}

// reservePorts chooses the node's ports. After an error the caller calls releasePorts.
func (n *Node) reservePorts() (err error) {
	n.ports = map[string]port{}
	for _, p := range append(config.PortSets(), config.PortSet{Name: managementPort}) {
		n.ports[p.Name], err = reservePort()
		if err != nil {
			return err
		}
	}
	if n.broker.options.Nodes > 1 {
		n.ports[clusterPort], err = reserveClusterPort()
	}
	return err
}

func (n *Node) releasePorts() {
	for _, p := range n.ports {
		p.release()
	}
}

// reserveClusterPort reserves a TCP port whose number is free for UDP too. No other node can take the UDP port, because
// each node uses the same number for both protocols.
func reserveClusterPort() (port, error) {
	for tries := 20; ; tries-- {
		p, err := reservePort()
		if err != nil {
			return p, err
		}
		udp, err := net.ListenPacket("udp", p.addr())
		if err == nil {
			return p, udp.Close()
		}
		p.release()
		if tries == 0 {
			return p, err
		}
	}
}
