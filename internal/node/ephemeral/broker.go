// Package ephemeral runs a broker for other people's tests: one node or a cluster, inside the calling process, on free
// ports of 127.0.0.1, with its data in a folder that the caller deletes. warrentest and "warren --ephemeral" use it.
//
// The package chooses ports and settings, and starts and stops the nodes. Their machine has small files, syncs
// nothing, and can simulate a crash. Nothing here changes the state of the process, or reads its environment.
package ephemeral

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// Options are the parameters of Start.
type Options struct {
	Dir         string   // an empty folder, for the data of all nodes
	Nodes       int      // 1, 3 or 5
	Files       []string // settings, as for "warren --config"
	Strict      bool     // every setting that would be ignored with a warning is an error, not only a misspelt one
	Definitions string   // a file or folder that is imported once; "": none

	// Host has the network and the clock of leases; nil: the operating system has.
	Host Host

	// Log gets each entry of the nodes' logs, from any goroutine, until Close returns. line has no final newline.
	Log func(node int, line string)
}

// A Host provides a machine other than the operating system, for Warren's own tests.
type Host interface{ Machine() machine.Machine }

// A Broker is a single node or a cluster. Any goroutine may call its methods and those of its nodes; the calls take
// turns.
type Broker struct {
	Nodes []*Node // immutable

	options Options
	secret  string        // of the cluster
	started chan struct{} // capacity 1: the start of a node has ended

	mu     sync.Mutex // held by each operation; guards closed and Node.run
	closed bool
}

const (
	startTimeout = 2 * time.Minute
	pollEvery    = 10 * time.Millisecond // for the nodes of a cluster to see each other
)

// A SettingsError is an error of Start whose cause is in Options.Files. It has one line for each fault.
type SettingsError struct{ error }

var errClosed = errors.New("the broker is closed")

// Start starts a broker, and returns when all nodes serve clients. ctx can interrupt the start.
func Start(ctx context.Context, o Options) (*Broker, error) {
	if !slices.Contains([]int{1, 3, 5}, o.Nodes) {
		return nil, fmt.Errorf("a broker cannot have %d nodes: choose 1, 3 or 5", o.Nodes)
	}
	b := &Broker{options: o, secret: rand.Text(), started: make(chan struct{}, 1)}
	err := b.createNodes()
	if err == nil {
		err = b.start(ctx, b.Nodes)
	}
	if err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// createNodes gives each node its ports, and then its settings, which name the ports of all nodes.
func (b *Broker) createNodes() error {
	for i := range b.options.Nodes {
		n := &Node{broker: b, index: i}
		b.Nodes = append(b.Nodes, n)
		if err := n.reservePorts(); err != nil {
			return fmt.Errorf("find a free port: %w", err)
		}
	}
	// The node with the lowest address founds the cluster, and gets the imported queues. Tests expect node 0.
	first := b.Nodes[0]
	founder := slices.MinFunc(b.Nodes, func(x, y *Node) int {
		return cmp.Compare(x.Addr(clusterPort), y.Addr(clusterPort))
	})
	first.ports[clusterPort], founder.ports[clusterPort] = founder.ports[clusterPort], first.ports[clusterPort]
	for _, n := range b.Nodes {
		if err := n.loadSettings(); err != nil {
			return SettingsError{err}
		}
	}
	return nil
}

// Restart stops all nodes cleanly, and then starts all nodes, including those that were down.
func (b *Broker) Restart() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.eachAtOnce((*Node).stop)
	return b.start(context.Background(), b.Nodes)
}

// Close kills all nodes, so that no client can delay it, and frees their ports. The caller deletes Options.Dir.
func (b *Broker) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.kill()
	for _, n := range b.Nodes {
		n.releasePorts()
	}
}

// Kill ends all nodes as a crash does.
func (b *Broker) Kill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kill()
}

func (b *Broker) kill() {
	for _, n := range b.Nodes {
		n.muteLog() // of all nodes first, or each would report the end of the others
	}
	b.eachAtOnce((*Node).kill)
}

func (b *Broker) eachAtOnce(do func(*Node)) {
	var all sync.WaitGroup
	for _, n := range b.Nodes {
		all.Go(func() { do(n) }) // ends before the return
	}
	all.Wait()
}

// start starts those of the nodes that are down. If a majority of all nodes is up then, start waits until they serve.
func (b *Broker) start(ctx context.Context, nodes []*Node) error {
	if b.closed {
		return errClosed
	}
	for _, n := range nodes {
		n.launch()
	}
	up := slices.DeleteFunc(slices.Clone(b.Nodes), func(n *Node) bool { return n.run == nil })
	if len(up) <= len(b.Nodes)/2 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout,
		fmt.Errorf("the broker has not started within %v", startTimeout))
	defer cancel()
	for {
		if done, err := allServe(up); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-b.started:
		case <-time.After(pollEvery):
		}
	}
}

// allServe reports whether the nodes have started and see each other. The error is that of a node's start.
func allServe(nodes []*Node) (bool, error) {
	all := true
	for _, n := range nodes {
		started, err := n.run.result()
		if err != nil {
			n.kill() // so that the node counts as down
			return false, err
		}
		all = all && started != nil && started.ServingVoters() >= len(nodes)
	}
	return all, nil
}
