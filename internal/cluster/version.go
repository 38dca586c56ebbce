package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Version is the version of the protocol between nodes, and of the log that they share. It must be raised whenever a
// node of the previous version would misread a frame or apply a change differently. Data folders are marked with it, so
// it must also be raised whenever the previous version would misread a file.
const Version = 10

const oldestVersion = Version // oldest supported version

// ErrVersion matches the refusals of a node of another version. Their texts name both versions, and end with this one.
var ErrVersion = errors.New("stop all nodes of the cluster, and start all of them with the same version of Warren")

func checkVersions(own, other *hello) error {
	if own.version() >= other.oldest() && other.version() >= own.oldest() {
		return nil
	}
	return Refused(fmt.Sprintf("this node speaks version %d of the protocol between nodes, and the other node "+
		"version %d: %v", own.version(), other.version(), ErrVersion))
}

// askVersionsEvery is the pause between two rounds of CheckVersions.
const askVersionsEvery = 100 * time.Millisecond

// CheckVersions asks the nodes at addresses for their versions. The error is ErrVersion if any node cannot be in one
// cluster with this node. While no node answers, CheckVersions asks again until timeout has passed, and then returns
// nil.
//
// CheckVersions is for a node that has not opened its data folder yet, so it needs no identity. Meanwhile it answers
// the same request at the address listen, because the other nodes may be starting too. addresses may include that
// address.
func CheckVersions(ctx context.Context, k Keys, listen string, addresses []string, timeout time.Duration) error {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	g := &handshaker{tls: k.TLS, orPlain: k.OrPlain, version: Version, oldest: oldestVersion}
	own := g.hello(forIdentity)
	ctx, stop := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer func() { stop(); l.Close(); tasks.Wait() }()
	tasks.Go(func() { g.answerHellos(ctx, l, &own) }) // ends with l and ctx
	for end := time.Now().Add(timeout); ; {
		answered, err := g.askVersions(ctx, addresses, &own)
		if err != nil {
			return err
		}
		if ctx.Err() == nil && (answered || !time.Now().Before(end)) {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(askVersionsEvery):
		}
	}
}

// maxHandshakes is the number of connections that answerHellos serves at a time.
const maxHandshakes = 256

// answerHellos answers each hello with own, and closes the connection. A node that expects a full handshake sees a lost
// connection.
func (g *handshaker) answerHellos(ctx context.Context, l net.Listener, own *hello) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	handshakes := make(chan struct{}, maxHandshakes)
	for {
		handshakes <- struct{}{}
		conn, err := l.Accept()
		if err != nil {
			return
		}
		tasks.Go(func() { // ends with ctx, or after handshakeTimeout
			defer func() { conn.Close(); <-handshakes }()
			defer g.limit(ctx, conn, new(error))()
			if c, _, _, err := g.readHello(ctx, conn); err == nil {
				c.Write(own[:]) // after an error the other end asks again
			}
		})
	}
}

// askVersions exchanges hellos with all addresses at once, and reports whether another node has answered. This node
// recognises its own answer by the nonce.
func (g *handshaker) askVersions(ctx context.Context, addresses []string, own *hello) (answered bool, refusal error) {
	errs := make([]error, len(addresses))
	var asked sync.WaitGroup
	for i, address := range addresses {
		asked.Go(func() { // ends after handshakeTimeout at the latest
			errs[i] = g.connect(ctx, address, func(ctx context.Context, conn net.Conn, plain bool) (err error) {
				defer conn.Close()
				defer g.limit(ctx, conn, &err)()
				_, _, other, err := g.exchangeHellos(ctx, conn, plain, own)
				if other == *own {
					return ErrSelf
				}
				return err
			})
		})
	}
	asked.Wait()
	for i, err := range errs {
		if errors.Is(err, ErrVersion) {
			return true, fmt.Errorf("the node at %s: %w", addresses[i], err)
		}
		answered = answered || err == nil
	}
	return answered, nil
}
