package member

import (
	"context"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/scrub"
	"github.com/warrenmq/warren/mirror"
)

// callDigests is the scrubber's call to other members, beside callSync and the others. A request for
// scrub.Scrubber.Answer follows.
const callDigests = 'D'

// replicatedLogs is scrub.Cluster.
type replicatedLogs struct{ m *Member }

func (s replicatedLogs) Logs() (logs []uint64) {
	for _, id := range s.m.Replicas.Groups() {
		logs = append(logs, uint64(id))
	}
	return logs
}

func (s replicatedLogs) Last(log uint64) (uint64, bool) {
	last, replicated := s.m.Replicas.Last(group(log))
	return uint64(last), replicated
}

func (s replicatedLogs) Verify(log, from, to uint64, maxBytes int, yield func(*store.Message)) store.Verified {
	entries := mirror.Range{From: mirror.Index(from), To: mirror.Index(to)}
	return s.m.Replicas.Verify(group(log), entries, maxBytes, yield)
}

func (s replicatedLogs) Repair(ctx context.Context, log uint64, messages []uint64) (complete bool) {
	done := make(chan bool, 1)
	go func() { done <- s.m.Replicas.Repair(group(log), messages) }() // ends after a round for each entry
	select {
	case complete = <-done:
	case <-ctx.Done():
	}
	return complete
}

func (s replicatedLogs) Restore(log uint64, list []store.Message) []store.Message {
	return s.m.Replicas.Restore(group(log), list)
}

func (s replicatedLogs) Mirrors(log uint64) map[string]uint64 {
	mirrors := s.m.Replicas.Comparable(group(log))
	named := make(map[string]uint64, len(mirrors))
	for n, last := range mirrors {
		named[s.m.nodes.name(n)] = uint64(last)
	}
	return named
}

func (s replicatedLogs) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	n, err := s.m.named(node)
	if err != nil {
		return nil, err
	}
	return s.m.Net.Call(ctx, n.Who.Node, append([]byte{callDigests}, request...))
}

func (s replicatedLogs) Differs(log uint64, node string) {
	if n, err := s.m.named(node); err == nil {
		s.m.Replicas.Differs(group(log), n.Number)
	}
}

// answerScrubber handles a callDigests.
func (m *Member) answerScrubber(ctx context.Context, request []byte) ([]byte, error) {
	s := m.opt.Scrubber()
	if s == nil {
		return nil, ErrNotYet
	}
	return s.Answer(ctx, request)
}

// ForScrubber returns the cluster as a scrubber sees it.
func (m *Member) ForScrubber() scrub.Cluster { return replicatedLogs{m} }
