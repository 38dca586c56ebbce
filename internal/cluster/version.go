package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// ErrVersion matches the refusals of a node of another version. Their texts name the versions, and end with this one.
var ErrVersion = errors.New("see docs/guides/upgrading.md")

// Unsupported returns the refusal of a program that is too old for its cluster. who is the program's node, and newest
// is the newest cluster version that the program supports.
func Unsupported(who string, version, newest int) error {
	return Refused(fmt.Sprintf("the cluster has version %d, and the Warren of %s supports only versions up to %d: "+
		"start %[2]s with a later release; %[4]v", version, who, newest, ErrVersion))
}

// newHandshaker returns a handshaker with this program's versions, and without a secret.
func newHandshaker(network machine.Network, k Keys) *handshaker {
	return &handshaker{
		network: network, tls: k.TLS, orPlain: k.OrPlain, version: uint16(versions.Newest()), oldest: versions.First,
	}
}

func checkVersions(own, other *hello) error {
	switch {
	case own.version() >= other.oldest() && other.version() >= own.oldest():
		return nil
	case min(own.version(), other.version()) < versions.First:
		return Refused(fmt.Sprintf("this node speaks version %d of the protocol between nodes, and the other node "+
			"version %d: stop all nodes of the cluster, and start all of them with the same release; %v",
			own.version(), other.version(), ErrVersion))
	case own.version() < other.oldest():
		return Unsupported("this node", int(other.oldest()), int(own.version()))
	}
	return Unsupported("the other node", int(own.oldest()), int(other.version()))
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
func CheckVersions(
	ctx context.Context, network machine.Network, k Keys, listen string, addresses []string, timeout time.Duration,
) error {
	l, err := network.Listen(net.ListenConfig{}, listen)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	g := newHandshaker(network, k)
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
		if !pulse.Sleep(ctx.Done(), askVersionsEvery) {
			return context.Cause(ctx)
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
