package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Raft is safe only if no node forgets an entry or a vote. A node that has forgotten could help to elect a leader that
// lacks a committed entry, or vote twice in a term. So before raft runs, a starting node asks the other nodes about
// their logs, copies the greatest log, and gives up its vote in the newest term. The rules:
//
//  1. A log is incomplete if the store is damaged or missing, or if the checkpoint or another node proves that the log
//     was once longer. The store stays marked as incomplete until the repair has ended.
//  2. A node with an incomplete log waits for enough complete logs to intersect every majority, and for the leader that
//     they name. Every committed entry and every decisive vote was on a majority. So the greatest of these logs has all
//     such entries, and their newest term covers all such votes. If too few logs are complete, the node waits for all
//     voters: then no better log exists.
//  3. A log that seems complete may be outdated, and only an absent node may know that. So without a leader a node
//     waits for all voters, but for at most stragglerTimeout once a majority has answered. If a leader answers, raft
//     brings the log up to date.
//  4. A log whose folder has a new inode was copied, probably from a backup. Then the node waits for restoredTimeout
//     instead. The wait is limited, because some file systems change inode numbers by themselves.
//  5. A voter that continues without a leader and without all voters skips the terms that the absent nodes may have
//     used. So even if its log was outdated, no two different entries get the same term and index. And an absent node
//     that returns cannot replace the later changes with its own. A node without a vote skips nothing: raft's leaders
//     step down at its higher term, but learn that term only from voters.
//
// Rules 3 and 4 leave a gap: see "Damaged definitions" in docs/guides/clustering.md.

const (
	stragglerTimeout = 2 * time.Second
	restoredTimeout  = 3 * time.Minute
	copiedTimeout    = 5 * time.Second // for the link of a killed process to break
	refusedTimeout   = time.Second     // for a node to answer after others have refused this node

	firstInquiryPause = 20 * time.Millisecond // doubled up to lastInquiryPause
	lastInquiryPause  = 320 * time.Millisecond
	discoverEvery     = 2 * time.Second
	remindEvery       = 30 * time.Second
)

// A reportSet holds the newest report of each node that has answered, and this node's own.
type reportSet struct {
	self    cluster.ID
	reports map[cluster.ID]*report
}

// best returns the node with the greatest log. The leader is preferred, because its log continues as raft expects.
func (c *reportSet) best() cluster.ID {
	best := c.self
	for id, r := range c.reports {
		if r.Last.compare(c.reports[best].Last) > 0 {
			best = id
		}
	}
	if leader, ok := c.leader(); ok && c.reports[leader].Last.Term >= c.reports[best].Last.Term {
		return leader
	}
	return best
}

// term returns the newest term that any node has seen.
func (c *reportSet) term() (term uint64) {
	for _, r := range c.reports {
		term = max(term, r.Term)
	}
	return term
}

// leader returns the node that says that it leads in the newest term.
func (c *reportSet) leader() (cluster.ID, bool) {
	for id, r := range c.reports {
		if r.Leader == id && r.Term == c.term() {
			return id, true
		}
	}
	return cluster.ID{}, false
}

// seen returns the highest number of starts, and the highest index, that other nodes have seen of this node.
func (c *reportSet) seen() (start uint32, stored uint64) {
	for id, r := range c.reports {
		if id != c.self {
			start, stored = max(start, r.Start), max(stored, r.Stored)
		}
	}
	return start, stored
}

// running reports whether another process with this node's identity has a link.
func (c *reportSet) running() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.reports)), func(r *report) bool { return r.Running })
}

// lacksPeers reports whether the greatest log is shorter than the checkpoint demands, while one of the checkpoint's
// nodes has not answered. The configuration in such a log may not list that node yet.
func (c *reportSet) lacksPeers(checkpoint cluster.Checkpoint) bool {
	for id := range checkpoint.Peers {
		if c.reports[id] == nil {
			return c.reports[c.best()].Last.Index < checkpoint.Applied
		}
	}
	return false
}

// allLost reports whether all nodes of the checkpoint have answered, and no log has any entry.
func (c *reportSet) allLost(checkpoint cluster.Checkpoint) bool {
	for id := range checkpoint.Peers {
		if c.reports[id] == nil {
			return false
		}
	}
	return len(checkpoint.Peers) > 0 && c.reports[c.best()].Last.Index == 0
}

// A voterCount counts the voters in the configuration of the greatest log.
type voterCount struct {
	member       bool // this node is in the configuration
	votes        bool // as a voter
	voters       int
	answered     int  // including this node
	complete     int  // voters that have answered with a complete log
	leader       bool // a leader has answered
	leaderSilent bool // a node names a leader that has not answered
}

func (c *reportSet) countVoters() (t voterCount) {
	for _, s := range c.reports[c.best()].Servers {
		var id cluster.ID
		if id.UnmarshalText([]byte(s.ID)) != nil {
			continue
		}
		t.member = t.member || id == c.self
		if s.Suffrage != raft.Voter {
			continue
		}
		t.voters++
		t.votes = t.votes || id == c.self
		if r := c.reports[id]; r != nil {
			t.answered++
			if !r.Incomplete && r.Last.Index > 0 {
				t.complete++
			}
		}
	}
	_, t.leader = c.leader()
	for _, r := range c.reports {
		t.leaderSilent = t.leaderSilent || r.Leader != cluster.ID{} && c.reports[r.Leader] == nil
	}
	return t
}

func (t voterCount) majority() bool { return 2*t.answered > t.voters }
func (t voterCount) all() bool      { return t.voters > 0 && t.answered == t.voters }

// covered reports whether every majority of the voters includes a complete log that has answered.
func (t voterCount) covered() bool { return t.voters > 0 && 2*(t.voters-t.complete) <= t.voters }

// repairable is rule 2.
func (t voterCount) repairable() bool { return (t.covered() || t.all()) && !t.leaderSilent }

// An inquiryResult is the report of the node at an address, or an error.
type inquiryResult struct {
	address string
	node    cluster.ID
	report  *report
	err     error
}

// A catchUp is the state of Log.CatchUp.
type catchUp struct {
	*Log
	reportSet
	identity cluster.Identity
	known    []string // addresses of members, as opposed to discovered addresses

	results   map[string]inquiryResult // the newest from each address; zero while the first inquiry is under way
	addresses map[cluster.ID]string    // of the nodes that have answered
	highest   uint32                   // number of starts that other nodes have seen

	timeout                        time.Duration // for absent voters
	began, majoritySince, reminded time.Duration
	saidAllLost                    bool
}

// CatchUp compares the log with those of the other nodes and repairs it, by the rules above. When raft may use the log,
// CatchUp releases the Net (see cluster.Options.Held) and returns. join are the nodes through which a new node joins.
// discover returns further addresses of possible nodes. repaired reports that the log was damaged or outdated.
//
// CatchUp waits for other nodes until ctx ends. A cluster.Refused error is final.
func (l *Log) CatchUp(
	ctx context.Context, join []cluster.ID, discover func(context.Context) []string,
) (repaired bool, err error) {
	o := l.options
	c := &catchUp{
		Log: l, identity: o.Net.Self(), known: slices.Collect(maps.Values(l.peerAddresses())),
		began: l.now(), reminded: l.now(),
		results: map[string]inquiryResult{}, addresses: map[cluster.ID]string{},
	}
	c.reportSet = reportSet{self: c.identity.Node, reports: map[cluster.ID]*report{}}
	for _, id := range join {
		c.known = append(c.known, o.Net.Address(id))
	}
	c.timeout = stragglerTimeout
	if was := l.checkpoint.Inode; was != 0 && was != inode(l.options.Disk, o.Dir) && l.fault == nil {
		c.timeout = restoredTimeout
		o.Log.Warn("definitions were copied or restored: without a leader the node waits for all voters",
			"limit", c.timeout.String())
	}
	own := l.store.ownCluster()
	founds := c.identity.Cluster == cluster.ID{} && len(join) == 0 && !l.store.clustered()
	recovers := own != cluster.ID{} && own != c.identity.Cluster && len(c.known) == 0
	if !founds && !recovers { // nobody else has the log of a new cluster
		if err := c.run(ctx, discover); err != nil {
			return false, err
		}
	}
	return l.fault != nil, o.Net.Release(o.Dir, c.highest)
}

// run asks all addresses again and again, until step has finished.
func (c *catchUp) run(ctx context.Context, discover func(context.Context) []string) error {
	var tasks sync.WaitGroup // all end with ctx
	defer tasks.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	results, found := make(chan inquiryResult), make(chan []string)
	inquire := func(addresses []string) {
		for _, a := range addresses {
			if _, asked := c.results[a]; !asked {
				c.results[a] = inquiryResult{}
				tasks.Go(func() { c.keepAsking(ctx, a, results) })
			}
		}
	}
	inquire(c.known)
	tasks.Go(func() {
		for ctx.Err() == nil {
			send(ctx, found, discover(ctx))
			pulse.Sleep(ctx.Done(), discoverEvery)
		}
	})
	for discovered := false; ; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case addresses := <-found:
			discovered = true
			inquire(addresses)
		case r := <-results:
			if errors.Is(r.err, cluster.ErrRecovered) {
				return r.err
			}
			c.results[r.address] = r
			if r.err == nil {
				c.reports[r.node], c.addresses[r.node] = r.report, r.address
			} else { // a node that has stopped can neither be copied nor lead
				maps.DeleteFunc(c.reports, func(id cluster.ID, _ *report) bool { return c.addresses[id] == r.address })
			}
		case <-time.After(lastInquiryPause):
		}
		if done, err := c.step(ctx, discovered); done || err != nil {
			return err
		}
	}
}

func (l *Log) keepAsking(ctx context.Context, address string, results chan<- inquiryResult) {
	for pause := firstInquiryPause; ctx.Err() == nil; pause = min(2*pause, lastInquiryPause) {
		r := inquiryResult{address: address}
		r.node, r.report, r.err = l.ask(ctx, address, inquiry{})
		send(ctx, results, r)
		pulse.Sleep(ctx.Done(), pause)
	}
}

func send[T any](ctx context.Context, to chan<- T, v T) {
	select {
	case to <- v:
	case <-ctx.Done():
	}
}

// step applies the rules to the reports so far. discovered means that the discovery has had its first result.
func (c *catchUp) step(ctx context.Context, discovered bool) (done bool, err error) {
	own, err := c.report(c.identity, inquiry{})
	if err != nil {
		return false, err
	}
	c.reports[c.self] = own
	if c.running() {
		if c.now()-c.began > copiedTimeout {
			return false, cluster.Copied(c.self)
		}
		return false, nil
	}
	if err := c.checkAge(); err != nil {
		return false, err
	}
	t := c.countVoters()
	if !t.majority() {
		c.majoritySince = 0
	} else if c.majoritySince == 0 {
		c.majoritySince = c.now()
	}
	overdue := t.majority() && c.now()-c.majoritySince > c.timeout
	// The only voter may have an old log too, from before the other nodes joined.
	heard := t.all() && (t.voters > 1 || discovered && c.triedAll())
	switch {
	case c.fault == nil && !t.member && len(c.reports) > 1: // a new node, or a removed node, which will be refused
		return true, nil
	case c.fault == nil && (t.leader || heard || overdue):
		return c.finish(ctx, t)
	case c.fault == nil || !t.repairable() || c.lacksPeers(c.checkpoint):
	case !t.member:
		return false, Removed(c.self)
	case t.voters > 1 || heard || overdue:
		return c.finish(ctx, t)
	}
	return false, c.wait(discovered)
}

// checkAge is rule 1 for what the other nodes have seen.
func (c *catchUp) checkAge() error {
	start, stored := c.seen()
	c.highest = max(c.highest, start)
	switch last := c.reports[c.self].Last.Index; {
	case !c.countVoters().member:
		return nil
	case last == 0:
		return c.markOwnIncomplete(errLogMissing)
	case start >= c.identity.Start:
		return c.markOwnIncomplete(errRestored)
	case stored > last:
		return c.markOwnIncomplete(shortened(last, stored))
	}
	return nil
}

func (c *catchUp) markOwnIncomplete(fault error) error {
	c.reports[c.self].Incomplete = true
	return c.markIncomplete(fault)
}

// triedAll reports whether each address has answered or failed once.
func (c *catchUp) triedAll() bool {
	for _, r := range c.results {
		if r.address == "" {
			return false
		}
	}
	return true
}

// wait returns an error if waiting cannot help. Otherwise it logs now and then what the node waits for.
func (c *catchUp) wait(discovered bool) error {
	alone := discovered
	var known []error
	for address, r := range c.results {
		alone = alone && errors.Is(r.err, cluster.ErrSelf)
		if slices.Contains(c.known, address) {
			known = append(known, r.err)
		}
	}
	switch refusal := finalRefusal(known); {
	case refusal != "" && len(c.reports) == 1 && c.now()-c.began > refusedTimeout:
		return refusal
	case alone && c.reports[c.self].Last.Index == 0:
		return fmt.Errorf("%w. This node knows of no other node that has the definitions: "+
			"restore %s from a backup", c.fault, filepath.Join(c.options.Dir, Folder))
	case c.allLost(c.checkpoint):
		if !c.saidAllLost {
			c.options.Log.Error("no node has the definitions: restore them on one node from a backup. " +
				"See \"Damaged definitions\" in docs/guides/clustering.md")
		}
		c.saidAllLost = true
	case c.now()-c.reminded < remindEvery:
		return nil
	case c.fault != nil:
		c.options.Log.Warn("waiting for the cluster: start the other nodes, which can repair these definitions",
			"answering", len(c.reports)-1)
	case c.majoritySince != 0:
		c.options.Log.Warn("waiting for the cluster: start all voters, because these definitions may be outdated")
	default:
		c.options.Log.Warn("waiting for the cluster: no majority of the voters reachable")
	}
	c.reminded = c.now()
	return nil
}

// finish copies the greatest log if that is necessary, and makes the store ready for raft. It returns false if the
// copy has to be tried again.
func (c *catchUp) finish(ctx context.Context, t voterCount) (done bool, err error) {
	best, own := c.best(), c.reports[c.self]
	copies := c.reports[best].Last.compare(own.Last) > 0 && (c.fault != nil || !t.leader)
	term, unproved := c.term(), c.fault == nil && !t.leader && !t.leaderSilent && !t.all()
	if unproved && t.votes {
		term = unusedTerm(term, time.Now())
	}
	if err := c.store.abstain(term); err != nil {
		return false, err
	}
	if copies {
		if done, err := c.copyFrom(ctx, best); !done {
			return false, err
		}
	}
	if c.fault != nil {
		// The checkpoint may name an entry that no node has any more.
		err := cluster.UpdateCheckpoint(c.options.Disk, c.options.Dir, func(p *cluster.Checkpoint) { p.Applied = 0 })
		if err != nil {
			return false, err
		}
	}
	if c.store.isIncomplete() {
		if err := c.store.Set(incomplete, nil); err != nil {
			return false, err
		}
	}
	log, facts := c.options.Log, []any{"from", best.String(), "had", own.Last.Index, "has", c.store.lastIndex()}
	switch {
	case c.fault != nil && !t.covered():
		log.Error("definitions repaired from the best log that is left: the last agreed changes may be lost", facts...)
	case c.fault != nil:
		log.Warn("definitions repaired", facts...)
	case copies:
		log.Info("definitions brought up to date", facts...)
	}
	if unproved {
		log.Info("continuing without the absent voters", "absent", t.voters-t.answered)
	}
	return true, nil
}

// unusedTerm returns a term that is higher than the unknown terms of absent nodes. newest is the highest known term.
// The result is based on the clock: an absent node may have skipped terms too, but at an earlier time.
func unusedTerm(newest uint64, now time.Time) uint64 {
	const margin = 1000 // elections; it suffices by itself if the clock is wrong and nobody else has skipped
	return max(newest+margin, uint64(max(now.UnixMicro(), 0)))
}

// copyFrom makes this log equal to that of another node. It returns false if it has to be tried again.
func (c *catchUp) copyFrom(ctx context.Context, node cluster.ID) (done bool, err error) {
	committed := c.store.history.committed()
	from, r, err := c.ask(ctx, c.addresses[node], inquiry{Copy: true, From: committed})
	if err != nil || from != node || r.Last.compare(c.reports[node].Last) < 0 {
		c.options.Log.Debug("log of definitions not copied", "node", node.String(), "error", err)
		delete(c.reports, node)
		return false, nil
	}
	if err := c.store.abstain(r.Term); err != nil {
		return false, err
	}
	c.mu.Lock()
	err = c.store.adopt(r, committed)
	c.mu.Unlock()
	switch err {
	case nil:
		return true, nil
	case errDiverged:
		return false, c.replace(err)
	default:
		return false, fmt.Errorf("copy the definitions of node %s: %w", node, err)
	}
}
