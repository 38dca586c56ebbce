package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/scrub"
	"github.com/warrenmq/warren/mirror"
)

// scrubFile is the file in the data folder with the progress of the background scrub.
const scrubFile = "scrub.json"

// healTimeout is how long a stop waits for the copy of files that were deleted while the node ran.
const healTimeout = 30 * time.Second

// callDigests is the scrubber's call to other members, beside callSync and the others. A request for
// scrub.Scrubber.Answer follows.
const callDigests = 'D'

// newScrubber returns the application's scrubber, which does not run yet.
func (n *Node) newScrubber() *scrub.Scrubber {
	file := filepath.Join(n.cfg.DataDir, scrubFile)
	saved, _ := n.machine.Disk.ReadFile(file) // without it a new pass begins
	opt := scrub.Options{
		Store: n.store, Owner: n.broker.OwnerOf, Incidents: n.incidents, Log: n.log,
		Interval: n.cfg.ScrubInterval, Share: n.cfg.ScrubCPUPercent / 100, Damaged: n.wasDamaged.Swap(false),
		Definitions: n.scrubDefinitions, Quarantine: n.broker.Quarantine,
		Saved: saved, Save: func(data []byte) error { return machine.WriteFile(n.machine.Disk, file, data) },
	}
	if m := n.member.Load(); m != nil {
		opt.Cluster = sharedLogs{m}
	}
	return scrub.New(opt)
}

// scrubDefinitions is scrub.Options.Definitions.
func (n *Node) scrubDefinitions() error {
	err := n.VerifyDefinitions()
	if errors.Is(err, consensus.ErrCorrupt) {
		n.incidents.Record(integrity.Incident{
			Kind: integrity.Found, Subject: scrub.Definitions, Cause: "unreadable on disk", Err: err,
		})
	}
	return err
}

// stopScrubber ends the scrubber's work, which must precede the closing of the message log.
func (n *Node) stopScrubber() {
	ctx, cancel := context.WithTimeout(context.Background(), healTimeout)
	defer cancel()
	n.scrubber.Swap(nil).Close(ctx)
}

// sharedLogs is scrub.Cluster.
type sharedLogs struct{ m *member }

func (s sharedLogs) Logs() (logs []uint64) {
	for _, id := range s.m.replicas.Groups() {
		logs = append(logs, uint64(id))
	}
	return logs
}

func (s sharedLogs) Last(log uint64) (uint64, bool) {
	last, shared := s.m.replicas.Last(group(log))
	return uint64(last), shared
}

func (s sharedLogs) Verify(log, from, to uint64, maxBytes int, yield func(*store.Message)) store.Verified {
	entries := mirror.Range{From: mirror.Index(from), To: mirror.Index(to)}
	return s.m.replicas.Verify(group(log), entries, maxBytes, yield)
}

func (s sharedLogs) Repair(ctx context.Context, log uint64, messages []uint64) (complete bool) {
	done := make(chan bool, 1)
	go func() { done <- s.m.replicas.Repair(group(log), messages) }() // ends after a round for each entry
	select {
	case complete = <-done:
	case <-ctx.Done():
	}
	return complete
}

func (s sharedLogs) Restore(log uint64, list []store.Message) []store.Message {
	return s.m.replicas.Restore(group(log), list)
}

func (s sharedLogs) Mirrors(log uint64) map[string]uint64 {
	mirrors := s.m.replicas.Comparable(group(log))
	named := make(map[string]uint64, len(mirrors))
	for n, last := range mirrors {
		named[s.m.nodes.name(n)] = uint64(last)
	}
	return named
}

func (s sharedLogs) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	n, err := s.m.named(node)
	if err != nil {
		return nil, err
	}
	return s.m.net.Call(ctx, n.Who.Node, append([]byte{callDigests}, request...))
}

func (s sharedLogs) Differs(log uint64, node string) {
	if n, err := s.m.named(node); err == nil {
		s.m.replicas.Differs(group(log), n.Number)
	}
}

// answerScrubber handles a callDigests.
func (m *member) answerScrubber(ctx context.Context, request []byte) ([]byte, error) {
	s := m.node.scrubber.Load()
	if s == nil {
		return nil, errNotYet
	}
	return s.Answer(ctx, request)
}
