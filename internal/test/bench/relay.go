package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// newYardsticks prepares the yardsticks of the chosen cases, with folders in dir. Single processes get ports from port
// on, and clusters from clusterPort on. nats is the program of JetStream, which is left out if it is not installed.
func newYardsticks(chosen []benchCase, dir string, port, clusterPort int, from programs) (all []*broker, err error) {
	for i, name := range yardsticks {
		if !slices.ContainsFunc(chosen, func(c benchCase) bool { return slices.Contains(c.yardsticks, name) }) {
			continue
		}
		var b *broker
		switch folder := filepath.Join(dir, name); name {
		case floorName:
			b, err = newFloor(folder, localFrom(clusterPort, clusterNodes))
		case jetStreamName:
			b, err = newJetStream(from.nats, folder, localFrom(clusterPort+clusterNodes, 2*clusterNodes))
		case mosquittoName:
			b, err = newMosquitto(from.mosquitto, folder, local(clusterPort+3*clusterNodes))
		case kafkaName:
			b, err = newKafka(from.kafka, folder, localFrom(clusterPort+4*clusterNodes, 2*clusterNodes))
		default:
			b, err = newYardstick(name, folder, port+i)
		}
		if errors.Is(err, errAbsent) {
			fmt.Fprintf(os.Stderr, "%s is left out: %v\n", name, err)
			continue
		} else if err != nil {
			return nil, err
		}
		all = append(all, b)
	}
	return all, nil
}

// programs says where the yardsticks of other makers are.
type programs struct{ nats, mosquitto, kafka string }

// localFrom returns n addresses with consecutive ports.
func localFrom(port, n int) (addrs []string) {
	for i := range n {
		addrs = append(addrs, local(port+i))
	}
	return addrs
}

// newYardstick prepares a yardstick: the bench's own program, with the arguments name and an address.
func newYardstick(name, dir string, port int) (*broker, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b := &broker{name: name, title: name, dir: dir, addr: local(port), slow: 1}
	b.command = func() *exec.Cmd { return exec.Command(program, name, b.addr) }
	return b, nil
}

func (b *broker) isYardstick() bool { return slices.Contains(yardsticks, b.name) }

// awaitYardstick waits until the yardstick at addr accepts connections.
func awaitYardstick(ctx context.Context, addr string) error {
	for opened := 0; opened < 2; { // a single connection would shift the relay's later pairs
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
			opened++
		} else if pause(ctx, 2*time.Millisecond) != nil {
			return err
		}
	}
	return nil
}

// runRelay is the process of the relay, the yardstick of the cases at a fixed rate: it only reads from one socket and
// writes to another, in the usual way of Go. At low rates most CPU time goes into waking up and into the sockets, and
// their cost depends on the machine. It returns only if it fails.
func runRelay(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return fmt.Errorf("relay: %w", serveRelay(l))
}

// serveRelay joins each two consecutive connections, as perf.RunRelay expects, until l is closed.
func serveRelay(l net.Listener) error {
	for {
		from, err := l.Accept()
		if err != nil {
			return err
		}
		to, err := l.Accept()
		if err != nil {
			from.Close()
			return err
		}
		go pass(from, to) // ends when the client closes from
	}
}

// pass copies data until either connection fails. io.Copy would use splice, which a broker cannot.
func pass(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}
