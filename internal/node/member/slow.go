package member

import (
	"context"
	"encoding/binary"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// Leaders of queues find slow nodes by timing their own writes: see mirror.Lag. The queues may be idle afterwards. So a
// node that knows of a slow node probes all nodes, and learns when the slow node has recovered. A probe names the slow
// nodes. Its receivers then probe these nodes too, and so know of them before a queue's leader moves there.

const (
	probeEvery   = time.Second
	probeTimeout = 5 * time.Second
	probeFile    = "probe" // in the data folder, while a probe is written
)

// slowChanged is mirror.Lag.Changed.
func (m *Member) slowChanged(n mirror.NodeID, slow bool) {
	if slow {
		m.log.Warn("slow mirror alarm set: the node stores messages far more slowly than the others, "+
			"and queues go on without it where they can; check its disk and its network", "node", m.nodes.name(n))
	} else {
		m.log.Warn("slow mirror alarm cleared: the node rejoins its queues", "node", m.nodes.name(n))
	}
	m.wakeWatchSlow()
}

func (m *Member) wakeWatchSlow() { pulse.Signal(m.lagChanged) }

// watchSlow probes while a node is slow or reported as slow, and lets recovered nodes rejoin their queues.
func (m *Member) watchSlow() {
	var (
		slow []mirror.NodeID
		next <-chan time.Time // nil while there is nothing to probe
	)
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.lagChanged:
		case <-next:
			next = nil
			m.probe(slow, m.reported.take())
		}
		if now := m.Lag.Slow(); !slices.Equal(now, slow) {
			slow = now
			m.Replicas.Reconsider()
		}
		if next == nil && (len(slow) > 0 || m.reported.any()) {
			next = time.After(probeEvery)
		}
	}
}

// slowReports are the nodes that other nodes have reported as slow since this node's last probe.
type slowReports struct {
	mu    sync.Mutex // guards nodes
	nodes []mirror.NodeID
}

func (s *slowReports) add(n mirror.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.nodes, n) {
		s.nodes = append(s.nodes, n)
	}
}

func (s *slowReports) any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.nodes) > 0
}

func (s *slowReports) take() (nodes []mirror.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	nodes, s.nodes = s.nodes, nil
	return nodes
}

// answerProbe answers another node's probe. slow has the numbers of the nodes that it has found slow.
func (m *Member) answerProbe(slow []byte) error {
	for ; len(slow) >= 4; slow = slow[4:] {
		m.reported.add(mirror.NodeID(binary.BigEndian.Uint32(slow)))
	}
	m.wakeWatchSlow()
	return m.writeProbe()
}

// probe times a synced write on all nodes that have queues, and records the times of the slow and the reported nodes.
func (m *Member) probe(slow, reported []mirror.NodeID) {
	req := []byte{callProbe}
	for _, n := range slow {
		req = binary.BigEndian.AppendUint32(req, uint32(n))
	}
	watched := slices.Concat(slow, reported)
	self := m.Self()
	reached := func(n mirror.NodeID) bool { return n == self || m.nodes.isLinked(m.nodes.id(n)) }
	if !slices.ContainsFunc(watched, reached) {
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
	for _, n := range m.Group.Registry() {
		if n.Role == mirror.Witness {
			continue
		}
		probes.Go(func() { // ends with ctx, or when this node's disk answers
			var err error
			if n.Number == self {
				err = m.writeProbe()
			} else {
				_, err = m.Net.Call(ctx, n.Who.Node, req)
			}
			mu.Lock()
			if err == nil {
				results = append(results, result{n.Number, time.Since(began)})
			}
			mu.Unlock()
		})
	}
	probes.Wait()
	for _, r := range results {
		if slices.Contains(watched, r.node) {
			m.Lag.Observe(m.Replicas.Now(), r.node, r.took, results[(len(results)-1)/2].took)
		}
	}
}

// writeProbe writes and syncs one block, as the commit of a small message does. A RAM node writes nothing.
func (m *Member) writeProbe() error {
	if m.ram != nil {
		return nil
	}
	name := filepath.Join(m.dir, probeFile)
	f, err := m.disk.Open(name)
	if err != nil {
		return err
	}
	defer m.disk.Remove(name) // concurrent probes keep their open files
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 4096), 0); err != nil {
		return err
	}
	return f.Sync()
}
