//go:build !linux

package ephemeral

import "net"

// reservePort returns a port that is free now. It cannot be reserved: on these systems a second socket on the port
// would keep the node from listening.
func reservePort() (port, error) {
	l, err := net.Listen("tcp", port{}.addr())
	if err != nil {
		return port{}, err
	}
	return port{number: l.Addr().(*net.TCPAddr).Port}, l.Close()
}
