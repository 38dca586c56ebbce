package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// Leaders of queues find slow nodes by timing their own writes: see mirror.Lag. Queues may be idle afterwards, so a
// node that knows of a slow one probes all nodes, and learns when the slow one has recovered.

const (
	probeEvery   = time.Second
	probeTimeout = 5 * time.Second
	probeFile    = "probe" // in the data folder, while a probe is written
)

// slowChanged is mirror.Lag.Changed.
func (m *member) slowChanged(n mirror.NodeID, slow bool) {
	if slow {
		m.log.Warn("slow mirror alarm set: the node stores messages far more slowly than the others, "+
			"and queues go on without it where they can; check its disk and its network", "node", m.book.name(n))
	} else {
		m.log.Warn("slow mirror alarm cleared: the node rejoins its queues", "node", m.book.name(n))
	}
	select {
	case m.lagChanged <- struct{}{}:
	default: // watchSlow has yet to take the previous signal
	}
}

// watchSlow probes while a node is slow, and lets recovered nodes rejoin their queues.
func (m *member) watchSlow() {
	for {
		var again <-chan time.Time
		if slow := m.lag.Slow(); len(slow) > 0 {
			m.probe(slow)
			again = time.After(probeEvery)
		}
		select {
		case <-m.ctx.Done():
			return
		case <-m.lagChanged:
			m.replicas.Reconsider()
		case <-again:
		}
	}
}

// probe times a synced write on all nodes that have queues, and records the times of the slow nodes.
func (m *member) probe(slow []mirror.NodeID) {
	self := m.Self()
	reached := func(n mirror.NodeID) bool { return n == self || m.book.isLinked(m.book.id(n)) }
	if !slices.ContainsFunc(slow, reached) {
		return
	}
	ctx, stop := context.WithTimeout(m.ctx, probeTimeout)
	defer stop()
	type result struct {
		node mirror.NodeID
		took time.Duration
	}
	var (
		probes  sync.WaitGroup
		mu      sync.Mutex // guards results
		results []result   // the fastest first
	)
	began := time.Now()
	for _, n := range m.group.Registry() {
		if n.Role == mirror.Witness {
			continue
		}
		probes.Go(func() { // ends with ctx, or when this node's disk answers
			var err error
			if n.Number == self {
				err = m.writeProbe()
			} else {
				_, err = m.net.Call(ctx, n.Who.Node, []byte{askProbe})
			}
			if mu.Lock(); err == nil {
				results = append(results, result{n.Number, time.Since(began)})
			}
			mu.Unlock()
		})
	}
	probes.Wait()
	for _, r := range results {
		if slices.Contains(slow, r.node) {
			m.lag.Observe(m.replicas.Now(), r.node, r.took, results[(len(results)-1)/2].took)
		}
	}
}

// writeProbe writes and syncs one block, as the commit of a small message does. A RAM node writes nothing.
func (m *member) writeProbe() error {
	if m.ram != nil {
		return nil
	}
	name := filepath.Join(m.dir, probeFile)
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(name) // concurrent probes keep their open files
	defer f.Close()
	if _, err := f.Write(make([]byte, 4096)); err != nil {
		return err
	}
	return f.Sync()
}
