package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/scrub"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/versions"
	"github.com/warrenmq/warren/mirror"
)

// scrubFile is the file in the data folder with the progress of the background scrub.
const scrubFile = "scrub.json"

// healTimeout is how long a stop waits for the copy of files that were deleted while the node ran.
const healTimeout = 30 * time.Second

// Calls of the scrubber to other members, in addition to callSync and the others.
const (
	callDigests    = 'D' // followed by a request for scrub.Scrubber.Answer
	callRebuild    = 'B' // lead a queue and rebuild mirrors; followed by the numbers of the queue and of their nodes
	callQuarantine = 'Q' // quarantine entries; followed by the number of the queue, the first entry and the last
)

// newScrubber returns the application's scrubber, which does not run yet.
func (n *Node) newScrubber(name string) *scrub.Scrubber {
	file := filepath.Join(n.cfg.DataDir, scrubFile)
	saved, _ := n.machine.Disk.ReadFile(file) // without it a new pass begins
	opt := scrub.Options{
		Store: n.store, Node: name, Owner: n.broker.OwnerOf, Incidents: n.incidents, Log: n.log,
		Interval: n.cfg.ScrubInterval, Share: n.cfg.ScrubCPUPercent / 100, Damaged: n.wasDamaged.Swap(false),
		Definitions: n.scrubDefinitions, Lost: func(log uint64, lost []uint64) { n.broker.ForgetIDs(log, lost) },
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

func (s sharedLogs) Repair(ctx context.Context, log uint64, messages []uint64) (pending bool) {
	entries := make([]mirror.Index, len(messages))
	for i, n := range messages {
		entries[i] = mirror.Index(n)
	}
	done := make(chan bool, 1)
	s.m.replicas.Repair(group(log), entries, func(pending int) { done <- pending > 0 })
	select {
	case pending = <-done:
		return pending
	case <-ctx.Done():
		return true
	}
}

func (s sharedLogs) Mirrors(ctx context.Context, log uint64) (uint64, map[string]uint64) {
	if s.m.rebuilds.await(ctx, group(log)) != nil {
		return 0, nil
	}
	epoch, mirrors := s.m.replicas.Comparable(group(log))
	named := make(map[string]uint64, len(mirrors))
	for n, last := range mirrors {
		named[s.m.nodes.name(n)] = uint64(last)
	}
	return uint64(epoch), named
}

func (s sharedLogs) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	return s.call(ctx, node, callDigests, request)
}

func (s sharedLogs) Quarantine(ctx context.Context, log uint64, node string, messages store.Range) error {
	if err := s.m.broker.Gate().Require(versions.OutvotedQuarantine); err != nil {
		return err
	}
	_, err := s.call(ctx, node, callQuarantine, fmt.Append(nil, log, messages.From, messages.To))
	return err
}

func (s sharedLogs) Rebuild(ctx context.Context, log uint64, nodes []string, source string) error {
	request := fmt.Append(nil, log)
	for _, name := range nodes {
		n, err := s.m.named(name)
		if err != nil {
			return err
		}
		request = fmt.Appendf(request, " %d", n.Number)
	}
	_, err := s.call(ctx, source, callRebuild, request)
	return err
}

// call passes a request to answerScrubber on a node, which may be this node.
func (s sharedLogs) call(ctx context.Context, node string, what byte, request []byte) ([]byte, error) {
	n, err := s.m.named(node)
	if err != nil {
		return nil, err
	}
	if n.Number == s.m.Self() {
		return s.m.answerScrubber(ctx, what, request)
	}
	return s.m.net.Call(ctx, n.Who.Node, append([]byte{what}, request...))
}

// answerScrubber handles a request of a scrubber.
func (m *member) answerScrubber(ctx context.Context, what byte, request []byte) ([]byte, error) {
	s := m.node.scrubber.Load()
	if s == nil {
		return nil, errNotYet
	}
	if what == callDigests {
		return s.Answer(ctx, request)
	}
	var q group
	numbers := bytes.NewReader(request)
	if _, err := fmt.Fscan(numbers, &q); err != nil {
		return nil, err
	}
	if what == callQuarantine {
		var entries mirror.Range
		if _, err := fmt.Fscan(numbers, &entries.From, &entries.To); err != nil {
			return nil, err
		}
		return nil, m.quarantineOutvoted(q, entries)
	}
	var nodes []mirror.NodeID
	for numbers.Len() > 0 {
		var n mirror.NodeID
		if _, err := fmt.Fscan(numbers, &n); err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nil, m.rebuildAll(ctx, q, nodes)
}
