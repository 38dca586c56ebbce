package transport

import (
	"fmt"
	"net"
)

// ConnectInProcess creates an in-process connection with protocol p and returns the client's end, which the caller must
// close. It needs no port.
func (s *Server) ConnectInProcess(p Protocol) (net.Conn, error) {
	ours, theirs, err := s.opt.Network.Pipe()
	if err != nil {
		return nil, fmt.Errorf("connect to this node: %w", err)
	}
	s.ServeInProcess(ours, p)
	return theirs, nil
}

// ServeInProcess serves a connection whose client is this process, so neither a PROXY header nor TLS is expected.
func (s *Server) ServeInProcess(nc net.Conn, p Protocol) {
	port := &Port{Protocol: p}
	c := newConn(s, nc, port, nil)
	c.inProcess = true
	s.admit(c, port)
}
