package member

import (
	"context"
	"encoding/binary"
	"maps"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/mirror"
)

const (
	compareClocksEvery = 5 * time.Second
	// skewMax is the difference between two nodes' times that causes a warning. The warning ends at half of it.
	skewMax = diagnosis.SkewMax
)

// A Reading is a node's two times. The steady time is in the messages that the node stores. The wall clock's time
// takes its place at the node's next start.
type Reading struct{ Steady, Wall time.Time }

// ReadClocks returns this node's times.
func ReadClocks() Reading { return Reading{clock.Now(), time.Now().Round(0)} }

func (r Reading) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(r.Steady.UnixNano()))
	return binary.BigEndian.AppendUint64(b, uint64(r.Wall.UnixNano()))
}

func parseReading(b []byte) (r Reading, ok bool) {
	if len(b) != 16 {
		return r, false
	}
	at := func(b []byte) time.Time { return time.Unix(0, int64(binary.BigEndian.Uint64(b))) }
	return Reading{at(b), at(b[8:])}, true
}

// aheadOf returns how far r is ahead of own, by whichever of the two times differs more. r was read at most trip before
// own, so a difference within trip does not count.
func (r Reading) aheadOf(own Reading, trip time.Duration) time.Duration {
	beyondTrip := func(d time.Duration) time.Duration { return max(d, min(d+trip, 0)) }
	steady, wall := beyondTrip(r.Steady.Sub(own.Steady)), beyondTrip(r.Wall.Sub(own.Wall))
	if steady.Abs() > wall.Abs() {
		return steady
	}
	return wall
}

// skews holds how far the other nodes' times are ahead of this node's.
type skews struct {
	mu     sync.Mutex // guards byNode
	byNode map[mirror.NodeID]skew
}

type skew struct {
	ahead  time.Duration
	warned bool
}

func (s *skews) all() map[mirror.NodeID]skew {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byNode)
}

// record stores a measurement, and reports whether the warning about the node has begun or ended with it.
func (s *skews) record(n mirror.NodeID, ahead time.Duration) (now skew, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.byNode[n]
	now = skew{ahead, ahead.Abs() >= skewMax || before.warned && ahead.Abs() >= skewMax/2}
	container.Put(&s.byNode, n, now)
	return now, now.warned != before.warned
}

// watchClocks compares this node's time with that of the others.
func (m *Member) watchClocks() {
	for pulse.Sleep(m.ctx.Done(), pulse.Until(compareClocksEvery)) {
		m.CompareClocks(ReadClocks)
	}
}

// CompareClocks asks each linked node for its time, and compares that with the result of own.
func (m *Member) CompareClocks(own func() Reading) {
	for _, n := range m.Group.Registry() {
		if !m.nodes.isLinked(n.Who.Node) {
			continue
		}
		ctx, stop := context.WithTimeout(m.ctx, callTimeout)
		began := time.Now()
		answer, err := m.Net.Call(ctx, n.Who.Node, []byte{callTime})
		stop()
		theirs, ok := parseReading(answer)
		if err != nil || !ok {
			continue // the last measurement stays
		}
		ours := own()
		switch s, changed := m.skews.record(n.Number, theirs.aheadOf(ours, time.Since(began))); {
		case changed && s.warned:
			m.log.Warn("clocks disagree: after a change of leader messages expire or become due too early or too late",
				"node", n.Name, "ahead_by", s.ahead.Round(time.Millisecond))
		case changed:
			m.log.Info("clocks agree again", "node", n.Name)
		}
	}
}
