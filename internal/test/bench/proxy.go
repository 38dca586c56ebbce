package main

import (
	"net"
	"sync"
	"time"
)

// A proxy forwards connections to a broker and delays all data in both directions, like a long distance.
type proxy struct {
	addr string // address of the proxy

	to    string
	delay time.Duration // in one direction
	l     net.Listener
	tasks sync.WaitGroup

	mu   sync.Mutex // guards ends
	ends []net.Conn
}

const (
	proxyRead    = 64 << 10 // bytes per read
	proxyPending = 4096     // maximum number of delayed reads in one direction
)

func newProxy(to string, roundTrip time.Duration) (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{addr: l.Addr().String(), to: to, delay: roundTrip / 2, l: l}
	p.tasks.Go(p.accept) // ends when l is closed
	return p, nil
}

func (p *proxy) accept() {
	for {
		near, err := p.l.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", p.to)
		if err != nil {
			near.Close()
			continue
		}
		p.mu.Lock()
		p.ends = append(p.ends, near, far)
		p.mu.Unlock()
		p.tasks.Go(func() { p.carry(near, far) }) // both end when either connection is closed
		p.tasks.Go(func() { p.carry(far, near) })
	}
}

// A piece is the data of one read.
type piece struct {
	bytes []byte
	due   time.Time // time for writing it to the other end
}

func (p *proxy) carry(from, to net.Conn) {
	pieces := make(chan piece, proxyPending)
	p.tasks.Go(func() { // ends when pieces is closed
		for next := range pieces {
			time.Sleep(time.Until(next.due))
			if _, err := to.Write(next.bytes); err != nil {
				from.Close()
			}
		}
		to.Close()
	})
	buf := make([]byte, proxyRead)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			pieces <- piece{append([]byte(nil), buf[:n]...), time.Now().Add(p.delay)}
		}
		if err != nil {
			close(pieces)
			return
		}
	}
}

// close breaks all connections, and waits for all goroutines.
func (p *proxy) close() {
	p.l.Close()
	p.mu.Lock()
	for _, c := range p.ends {
		c.Close()
	}
	p.mu.Unlock()
	p.tasks.Wait()
}
