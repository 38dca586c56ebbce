//go:build !linux

package cluster

import (
	"net"
	"time"
)

// tcpInfo is empty, because other systems report round-trip times in other ways. So links are not slowed down there.
type tcpInfo struct{}

func tcpInfoOf(net.Conn) tcpInfo { return tcpInfo{} }

func (tcpInfo) rtt() time.Duration { return 0 }
func (tcpInfo) inFlight() int      { return 0 }
