package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/scrub"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// scrubFile is the file in the data folder with the progress of the background scrub.
const scrubFile = "scrub.json"

// healTimeout is how long a stop waits for the copy of files that were deleted while the node ran.
const healTimeout = 30 * time.Second

// Calls of the scrubber to other members, in addition to callSync and the others.
const (
	callDigests = 'D' // followed by a request for scrub.Scrubber.Answer
	callRebuild = 'B' // rebuild a mirror; followed by the numbers of the queue and of the mirror's node
)

// newScrubber returns the application's scrubber, which does not run yet.
func (n *Node) newScrubber(name string) *scrub.Scrubber {
	file := filepath.Join(n.cfg.DataDir, scrubFile)
	saved, _ := os.ReadFile(file) // without it a new pass begins
	opt := scrub.Options{
		Store: n.store, Node: name, Owner: n.broker.OwnerOf, Incidents: n.incidents, Log: n.log,
		Interval: n.cfg.ScrubInterval, Share: n.cfg.ScrubCPUPercent / 100, Damaged: n.wasDamaged.Swap(false),
		Definitions: n.scrubDefinitions, Lost: func(log uint64, lost []uint64) { n.broker.ForgetIDs(log, lost) },
		Saved: saved, Save: func(data []byte) error { return cluster.WriteFile(file, data) },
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

func (s sharedLogs) Mirrors(log uint64) (uint64, map[string]uint64) {
	epoch, mirrors := s.m.replicas.Comparable(group(log))
	named := make(map[string]uint64, len(mirrors))
	for n, last := range mirrors {
		named[s.m.nodes.name(n)] = uint64(last)
	}
	return uint64(epoch), named
}

func (s sharedLogs) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	n, err := s.m.named(node)
	if err != nil {
		return nil, err
	}
	return s.m.net.Call(ctx, n.Who.Node, append([]byte{callDigests}, request...))
}

// Rebuild takes one mirror at a time, so that the queue keeps enough of them to confirm messages.
func (s sharedLogs) Rebuild(ctx context.Context, log uint64, nodes []string, source string) error {
	m := s.m
	leader, err := m.named(source)
	if err == nil {
		err = m.MoveLeader(ctx, log, source)
	}
	for _, name := range nodes {
		if err != nil {
			break
		}
		one, nerr := m.named(name)
		err = nerr
		if err == nil && leader.Number == m.Self() {
			err = m.rebuild(ctx, group(log), one.Number)
		} else if err == nil {
			_, err = m.net.Call(ctx, leader.Who.Node, fmt.Appendf([]byte{callRebuild}, "%d %d", log, one.Number))
		}
	}
	return err
}

// answerScrubber handles a request of another node's scrubber.
func (m *member) answerScrubber(ctx context.Context, what byte, request []byte) ([]byte, error) {
	s := m.node.scrubber.Load()
	if s == nil {
		return nil, errNotYet
	}
	if what == callDigests {
		return s.Answer(ctx, request)
	}
	var q group
	var node mirror.NodeID
	if _, err := fmt.Sscan(string(request), &q, &node); err != nil {
		return nil, err
	}
	return nil, m.rebuild(ctx, q, node)
}

// rebuild rebuilds a mirror from this node, which leads the queue or is about to. It returns when the mirror is in sync
// again.
func (m *member) rebuild(ctx context.Context, q group, node mirror.NodeID) error {
	var d *mirror.Decision
	await := func(ctx context.Context, done func() bool) error {
		for d = m.group.Decision(q); d != nil && !done(); d = m.group.Decision(q) {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-m.ctx.Done():
				return errClosing
			case <-time.After(pollEvery):
			}
		}
		return nil
	}
	soon, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if await(soon, func() bool { return d.Leader.Node == m.Self() && m.queues.here(q) }) != nil {
		return errors.New("the leadership has not moved to a node with a right copy")
	}
	before := d
	m.replicas.Rebuild(q, node)
	err := await(ctx, func() bool {
		least := before.Version + 1 // a decision takes the mirror in again
		if before.IsComplete(node) {
			least++ // an earlier decision takes the mirror out
		}
		back := slices.ContainsFunc(d.InSync, func(o mirror.Member) bool { return o.Node == node })
		return d.Epoch != before.Epoch || d.Version >= least && (back || !d.Has(node))
	})
	if err == nil && d != nil && d.Epoch != before.Epoch {
		return errors.New("the leader has changed")
	}
	return err
}
