package ephemeral

import (
	"io"
	"net"
	"strconv"
)

// host is the address of all listeners.
const host = "127.0.0.1"

// A port is a TCP port that a node keeps for all its runs.
type port struct {
	number      int
	reservation io.Closer // keeps the system from giving the port to others; may be nil
}

func (p port) addr() string { return net.JoinHostPort(host, strconv.Itoa(p.number)) }

func (p *port) release() {
	if p.reservation != nil {
		p.reservation.Close()
		p.reservation = nil
	}
}

// reservePorts chooses the node's ports. After an error the caller calls releasePorts.
func (n *Node) reservePorts() (err error) {
	for _, p := range []*port{&n.amqp, &n.stream, &n.mqtt, &n.stomp, &n.kafka, &n.management} {
		*p, err = reservePort()
		if err != nil {
			return err
		}
	}
	if n.broker.options.Nodes > 1 {
		n.cluster, err = reserveClusterPort()
	}
	return err
}

func (n *Node) releasePorts() {
	for _, p := range []*port{&n.amqp, &n.stream, &n.mqtt, &n.stomp, &n.kafka, &n.management, &n.cluster} {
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
