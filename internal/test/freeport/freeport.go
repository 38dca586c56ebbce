// Package freeport finds free addresses for tests that start brokers as separate processes, or that close and reopen
// them. Such a broker starts to listen some time after the test has chosen the port, and again after each restart.
// Therefore the ports are outside the range from which the system selects ports, and no other test gets them, not even
// in another process.
package freeport

import (
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Systems select ports from 32768 on, or higher. The range also excludes the default ports of RabbitMQ and Warren, such
// as 15672 and 25672, and those that the tests of warren dev use.
const first, last = 16_000, 22_000

// block is the number of ports that a process reserves at a time. It listens on the first of them until it ends, which
// reserves the rest.
const block = 20

var (
	mu        sync.Mutex     // guards the variables below
	next, end int            // of the current block
	guards    []net.Listener // never closed
)

// Addr returns an address of this machine, host:port, that is free for TCP and UDP. It panics if there is none.
func Addr() string {
	mu.Lock()
	defer mu.Unlock()
	for range 10_000 {
		if next == end {
			begin := first + block*rand.IntN((last-first)/block)
			l, err := net.Listen("tcp", address(begin))
			if err != nil {
				continue
			}
			guards = append(guards, l)
			next, end = begin+1, begin+block
		}
		next++
		if addr := address(next - 1); idle(addr) {
			return addr
		}
	}
	panic("freeport: no port is free")
}

func address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func idle(addr string) bool {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer l.Close()
	p, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	p.Close()
	return true
}

// Offset returns a value for --port-offset of warren dev, with up to three nodes. No other test gets it, and its ports
// are not those of the offset 0. It panics if there is none.
func Offset() int {
	mu.Lock()
	defer mu.Unlock()
	for offset := 8; offset <= 72; offset += 8 { // no two of these have a port in common
		// 15671 is for the web pages with TLS, which warren dev leaves closed. Here it reserves the offset.
		if l, err := net.Listen("tcp", address(15671+offset)); err == nil {
			guards = append(guards, l)
			return offset
		}
	}
	panic("freeport: all offsets are taken")
}
