package node

import (
	"net"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/front"
	"github.com/warrenmq/warren/internal/stream"
)

// directory implements stream.Directory. It sends a client to the address that it has reached.
type directory struct{}

func (directory) Self(local net.Addr, _ bool) stream.Address {
	host, port := front.HostPort(local)
	return stream.Address{Host: host, Port: port}
}

func (d directory) Locate(_ *broker.Queue, local net.Addr, secure bool) (stream.Address, bool, []stream.Address) {
	return d.Self(local, secure), true, nil
}
