package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
)

// CreateOptions are the parameters of Create.
type CreateOptions struct {
	Options
	Scope Scope
	Full  bool // share no block with earlier backups
	// Wait is how long a queue may be unavailable before the backup goes on without that queue.
	Wait time.Duration
}

// A creation is a backup that is being made.
type creation struct {
	options   CreateOptions
	repo      *Repository
	broker    *broker
	path      string // of the backup in the API
	pattern   *regexp.Regexp
	blockSize int

	manifest Manifest
	listed   []byte // the broker's definitions from which doc was made
	doc      *definitions.Document
	parent   *Manifest           // the backup whose blocks this backup may share; nil: none
	shared   map[wire.Owner]*Log // the logs of parent
	copies   []*logCopy          // of the logs in the last listing

	published bool // the manifest may have existed, so a later backup may share the blocks

	abort   context.CancelCauseFunc // for errors of the repository
	writers errgroup.Group

	mu      sync.Mutex // guards written
	written []*Block
}

// ErrScope is wrapped by the errors for a choice that matches nothing, or is not valid.
var ErrScope = errors.New("invalid choice")

type scopeError string

func (e scopeError) Error() string { return string(e) }
func (scopeError) Unwrap() error   { return ErrScope }

// Create makes a backup of a running broker. If some queues are unavailable, the backup has the others, and is not
// complete. After an error there is no new backup.
func (r *Repository) Create(ctx context.Context, api *client.Client, o CreateOptions) (*Manifest, error) {
	b := &creation{options: o, repo: r, broker: newBroker(api, o.MaxRate), blockSize: blockSize}
	if o.MaxRate > 0 { // a block is read at full speed
		b.blockSize = int(min(max(o.MaxRate, 256<<10), blockSize))
	}
	return b.run(ctx)
}

func (b *creation) run(ctx context.Context) (_ *Manifest, err error) {
	m := &b.manifest
	m.Format, m.Began, m.Scope, m.Recipient = Format, time.Now().UTC(), b.options.Scope, b.repo.key.public()
	m.ID = newID(m.Began)
	b.path = client.Path("warren", "backups", m.ID)
	b.pattern, err = regexp.Compile(m.Scope.Queue)
	if err != nil {
		return nil, scopeError(err.Error())
	}
	if err := b.listLogs(ctx); err != nil { // first, so that a user without the right leaves no files
		return nil, err
	}
	if len(b.copies) == 0 && m.Scope.Queue != "" {
		return nil, scopeError(fmt.Sprintf("no durable queue matches '%s'", m.Scope.Queue))
	}
	if err := b.findParent(ctx); err != nil {
		return nil, err
	}
	if err := b.repo.bucket.Put(ctx, runningFolder+"/"+m.ID, nil); err != nil {
		return nil, err
	}
	defer func() { b.cleanUp(ctx, err == nil) }()
	copying, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	b.abort = abort
	b.writers.SetLimit(parallelObjects)
	end := b.broker.hold(copying, b.path)
	err = b.copyAll(copying)
	end()
	b.writers.Wait()
	if err := cmp.Or(context.Cause(copying), err); err != nil {
		return nil, err
	}
	return m, b.commit(ctx)
}

// findParent finds the newest backup of the same series, and those of its blocks that still exist.
func (b *creation) findParent(ctx context.Context) error {
	ids, err := b.repo.IDs(ctx)
	if err != nil {
		return err
	}
	for _, id := range slices.Backward(ids) {
		m, err := b.repo.Load(ctx, id)
		if errors.Is(err, ErrDamaged) {
			continue // the user needs a new backup all the more
		}
		if err != nil || b.options.Full || m.Recipient != b.manifest.Recipient {
			return err
		}
		if m.series() == b.manifest.series() {
			b.parent = m
			break
		}
	}
	if b.parent == nil {
		return nil
	}
	sizes, err := b.repo.blockSizes(ctx)
	b.shared = map[wire.Owner]*Log{}
	for _, l := range b.parent.Logs {
		l.Blocks = slices.DeleteFunc(l.Blocks, func(block *Block) bool { return sizes[block.Name] != block.Size })
		b.shared[l.Owner] = l
	}
	return err
}

// blockSizes returns the sizes of all blocks, by name.
func (r *Repository) blockSizes(ctx context.Context) (map[string]int64, error) {
	objects, err := r.bucket.List(ctx, blockFolder)
	sizes := make(map[string]int64, len(objects))
	for _, o := range objects {
		sizes[o.Name] = o.Size
	}
	return sizes, err
}

// listLogs gets the definitions and the logs. The copies of logs that were listed before stay.
func (b *creation) listLogs(ctx context.Context) error {
	var contents wire.Contents
	if err := b.broker.api.Get(ctx, "/warren/backups/contents", &contents); err != nil {
		return err
	}
	if err := b.setDefinitions(contents.Definitions); err != nil {
		return err
	}
	m := &b.manifest
	m.Version, m.Cluster, m.ClusterID = contents.Version, contents.Cluster, contents.ClusterID
	m.ClusterVersion = contents.ClusterVersion
	queues := make(map[name]*definitions.Queue, len(b.doc.Queues))
	for i, q := range b.doc.Queues {
		queues[name{q.VHost, q.Name}] = &b.doc.Queues[i]
	}
	known := make(map[uint64]*logCopy, len(b.copies))
	for _, c := range b.copies {
		known[c.source.Number] = c
	}
	b.copies = nil
	for _, l := range contents.Logs {
		c, q := known[l.Number], queues[nameOf(l.Owner)]
		if c != nil && q != nil && !l.IsExchange() && slices.Contains(q.FormerNames, c.Name) {
			c.Name = l.Name // a renamed queue keeps its log, and so its snapshot
		}
		if c == nil || c.Owner != l.Owner {
			c = &logCopy{Owner: l.Owner, Start: l.Start, Origin: l.Origin}
		}
		if c.cut == nil { // else the node with the snapshot reports a change of the leader
			c.source = l
		}
		inVHost := m.Scope.VHost == "" || m.Scope.VHost == l.VHost
		switch {
		case l.IsExchange() && inVHost && (b.pattern.MatchString(l.Name) || serves(b.doc, l.Owner)):
			b.copies = append(b.copies, c)
		case !l.IsExchange() && q != nil:
			c.queue, b.copies = *q, append(b.copies, c)
		}
	}
	return nil
}

// setDefinitions sets b.doc to the part of the broker's definitions that the backup covers.
func (b *creation) setDefinitions(text []byte) error {
	if bytes.Equal(text, b.listed) {
		return nil
	}
	doc, err := definitions.Parse(text)
	if err == nil {
		err = errors.Join(doc.Skipped...)
	}
	if err != nil {
		return fmt.Errorf("the broker's definitions: %w", err)
	}
	if vhost := b.manifest.Scope.VHost; vhost != "" {
		keepVHost(doc, vhost, vhost)
		if len(doc.VHosts) == 0 {
			return scopeError(fmt.Sprintf("there is no vhost '%s'", vhost))
		}
	}
	keepDurable(doc)
	keepMatching(doc, b.pattern)
	b.doc, b.listed = doc.Complete(), text
	return nil
}

// Limits of the attempts to get a snapshot of all logs at once.
const (
	attemptsMax = 5
	retryEvery  = 250 * time.Millisecond
	// newQueueRounds is how often a snapshot takes in the queues that were declared during the snapshot.
	newQueueRounds = 3
)

// copyAll copies most records while nothing in the broker waits for the backup, and then takes the snapshots. If one
// snapshot fails, all are taken again, because they belong together.
func (b *creation) copyAll(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		if err := b.copyAvailable(ctx); err != nil {
			return err
		}
		available := working(b.copies)
		err := b.snapshot(ctx, available)
		failed := func(c *logCopy) bool { return c.err != nil && c.failingSince.IsZero() }
		if err != nil || attempt == attemptsMax || !slices.ContainsFunc(b.copies, failed) {
			return err
		}
		for _, c := range b.copies {
			c.cut, c.listedAtEnd = nil, false
		}
		if err := b.listAgain(ctx); err != nil {
			return err
		}
	}
}

// working returns the copies without an error.
func working(copies []*logCopy) []*logCopy {
	return slices.DeleteFunc(slices.Clone(copies), func(c *logCopy) bool { return c.err != nil })
}

// copyAvailable updates all copies. It tries again until each copy has succeeded, or has failed for too long.
func (b *creation) copyAvailable(ctx context.Context) error {
	for pending := b.copies; ; {
		for _, c := range pending {
			c.err = nil
		}
		b.step(ctx, wire.StepList, pending, b.update)
		waits := false
		for _, c := range pending {
			if c.err == nil {
				c.failingSince = time.Time{}
				continue
			}
			c.failingSince = cmp.Or(c.failingSince, time.Now())
			waits = waits || time.Since(c.failingSince) < b.options.Wait
		}
		if !waits {
			return context.Cause(ctx)
		}
		if err := cmp.Or(sleep(ctx, retryEvery), b.listAgain(ctx)); err != nil {
			return err
		}
		pending = slices.DeleteFunc(slices.Clone(b.copies), func(c *logCopy) bool { return c.err == nil })
	}
}

// listAgain is listLogs, but waits for the broker as for a queue: a load balancer may choose another node.
func (b *creation) listAgain(ctx context.Context) error {
	for began := time.Now(); ; {
		err := b.listLogs(ctx)
		lasting := errors.Is(err, ErrScope) || client.Refused(err) == http.StatusUnauthorized
		if err == nil || lasting || time.Since(began) >= b.options.Wait {
			return err
		}
		if err := sleep(ctx, retryEvery); err != nil {
			return err
		}
	}
}

// update is logCopy.update, and begins a new copy with the blocks of the parent.
func (b *creation) update(ctx context.Context, c *logCopy, st *wire.State) error {
	if c.spare == nil {
		c.spare = map[uint64]*Block{}
		shared := int64(0)
		if l := b.shared[c.Owner]; l != nil {
			c.Epoch, c.Blocks = l.Epoch, slices.Clone(l.Blocks)
			for _, block := range l.Blocks {
				if l.Epoch == st.Epoch && st.Live.Has(block.Last) {
					shared += int64(block.RawSize)
				}
			}
		}
		b.options.progress(max(st.Bytes-shared, 0), 0)
	}
	return c.update(ctx, b, st)
}

// snapshot takes the steps of queue/snapshot.go for copies, and for the logs of queues that are declared meanwhile.
// Afterwards b.copies has only logs with a snapshot or an error.
func (b *creation) snapshot(ctx context.Context, copies []*logCopy) error {
	seen := map[*logCopy]bool{}
	for _, c := range b.copies {
		seen[c] = true
	}
	unseen := func(c *logCopy) bool { return !seen[c] }
	var cut []*logCopy
	for round := 0; ; round++ {
		b.step(ctx, wire.StepBegin, copies, b.update)
		// An operator can move a message back to a subscription, whose tail does not take that change. So the cut of a
		// subscription follows the cut of the message's source.
		for _, subscriptions := range []bool{false, true} {
			others := func(c *logCopy) bool { return catalog.IsSubscription(c.Kind) != subscriptions }
			b.step(ctx, wire.StepCut, slices.DeleteFunc(working(copies), others), noteCut)
		}
		cut = append(cut, copies...)
		if round == newQueueRounds {
			break
		}
		if err := b.listAgain(ctx); err != nil {
			return err
		}
		copies = slices.DeleteFunc(slices.Clone(b.copies), func(c *logCopy) bool { return seen[c] })
		if len(copies) == 0 {
			break
		}
		for _, c := range copies {
			seen[c] = true
		}
	}
	for _, c := range b.copies {
		c.listedAtEnd = true
	}
	// A committed offset or a decided transaction may vouch for records in any stream. So the coordinators end first.
	for _, coordinators := range []bool{true, false} {
		others := func(c *logCopy) bool { return c.HasOffsets() != coordinators }
		b.step(ctx, wire.StepEnd, slices.DeleteFunc(working(cut), others),
			func(ctx context.Context, c *logCopy, st *wire.State) error { return c.finish(ctx, b, st) })
	}
	if err := cmp.Or(context.Cause(ctx), b.listAgain(ctx)); err != nil {
		return err
	}
	b.copies = slices.DeleteFunc(b.copies, unseen) // they are younger than the snapshots, and are restored empty
	b.keepDeleted(cut)
	return nil
}

var errDeleted = errors.New("it was deleted during the backup")

// keepDeleted adds the queues that were deleted after the cuts, if they had messages. Such a message may have moved to
// a queue whose snapshot had ended. A queue that cannot be added on its own fails the attempt.
func (b *creation) keepDeleted(copies []*logCopy) {
	listed, names := map[*logCopy]bool{}, map[name]bool{}
	for _, c := range b.copies {
		listed[c] = true
	}
	for _, q := range b.doc.Queues {
		for _, n := range slices.Concat([]string{q.Name}, q.FormerNames) { // a renamed queue is not deleted
			names[name{q.VHost, n}] = true
		}
	}
	for _, c := range copies {
		empty := c.err == nil && len(c.Blocks) == 0 && !catalog.IsSubscription(c.Kind)
		if listed[c] || c.cut == nil && !c.listedAtEnd || empty {
			continue
		}
		hasVHost := slices.ContainsFunc(b.doc.VHosts, func(v definitions.VHost) bool { return v.Name == c.VHost })
		if c.err == nil && c.Kind == catalog.KindQueue && hasVHost && !names[nameOf(c.Owner)] {
			b.doc.Queues, b.listed = append(b.doc.Queues, c.queue), nil
			names[nameOf(c.Owner)] = true
		} else {
			c.err = errDeleted
		}
		b.copies = append(b.copies, c)
	}
}

func noteCut(_ context.Context, c *logCopy, st *wire.State) error {
	c.cut = st
	return nil
}

// parallelLogs is the number of logs that are read from the broker, or written to it, at the same time.
const parallelLogs = 3

var errNoLeader = errors.New("no node serves it")

// step asks all nodes at once to take a step for copies, and then calls f for each copy. A failure sets logCopy.err.
func (b *creation) step(
	ctx context.Context, step string, copies []*logCopy, f func(context.Context, *logCopy, *wire.State) error,
) {
	byNode := map[string][]int{}
	for i, c := range copies {
		byNode[c.source.Node] = append(byNode[c.source.Node], i)
	}
	states := make([]wire.State, len(copies))
	var asking sync.WaitGroup
	for node, indexes := range byNode {
		asking.Go(func() { // ends with its request
			numbers := make([]uint64, len(indexes))
			for k, i := range indexes {
				numbers[k] = copies[i].source.Number
			}
			answers, err := b.ask(ctx, node, step, numbers)
			for k, i := range indexes {
				if err != nil {
					states[i].Error = err.Error()
				} else {
					states[i] = answers[k]
				}
			}
		})
	}
	asking.Wait()
	var reading errgroup.Group
	reading.SetLimit(parallelLogs)
	for i, c := range copies {
		if states[i].Error != "" {
			c.err = errors.New(states[i].Error)
			continue
		}
		reading.Go(func() error {
			c.err = f(ctx, c, &states[i])
			return nil
		})
	}
	reading.Wait()
}

// ask returns a node's state for each of the logs.
func (b *creation) ask(ctx context.Context, node, step string, logs []uint64) (states []wire.State, err error) {
	if node == "" {
		return nil, errNoLeader
	}
	err = b.broker.post(ctx, b.path+client.Path("nodes", node, "steps", step), logs, &states)
	if err == nil && len(states) != len(logs) {
		err = errIncompleteAnswer
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", node, err)
	}
	return states, nil
}

// store names a block, and writes it in the background. It takes over raw, which is from borrow.
func (b *creation) store(ctx context.Context, block *Block, raw *[]byte) {
	b.mu.Lock()
	b.written = append(b.written, block)
	block.Name = fmt.Sprintf("%s/%s/%d", blockFolder, b.manifest.ID, len(b.written))
	b.mu.Unlock()
	b.writers.Go(func() (err error) {
		defer buffers.Put(raw)
		block.Size, err = b.repo.put(ctx, block.Name, *raw)
		if err != nil {
			b.abort(err)
		}
		return err
	})
}

var errForgotten = errors.New("forget_backups has removed blocks of this backup while it was being made: repeat it")

// commit writes the manifest. See invariant 5 of the package.
func (b *creation) commit(ctx context.Context) error {
	m := &b.manifest
	for _, c := range b.copies {
		if c.err != nil {
			c.Log = Log{Owner: c.Owner, Missing: c.err.Error()}
		}
		m.Logs = append(m.Logs, &c.Log)
	}
	for _, block := range m.blocks() {
		if idOf(blockName, block.Name) == m.ID {
			m.Added += block.Size
		}
	}
	m.Ended = time.Now().UTC()
	var err error
	m.Definitions, err = json.Marshal(b.doc)
	if err != nil {
		return err
	}
	text, err := json.Marshal(m)
	if err := cmp.Or(err, b.checkNotForgotten(ctx)); err != nil {
		return err
	}
	b.published = true
	if _, err := b.repo.put(ctx, manifestFolder+"/"+m.ID, text); err != nil {
		return err
	}
	return b.checkNotForgotten(ctx)
}

func (b *creation) checkNotForgotten(ctx context.Context) error {
	needed := map[string]string{runningFolder: b.manifest.ID}
	if b.parent != nil {
		needed[manifestFolder] = b.parent.ID
	}
	for folder, id := range needed {
		objects, err := b.repo.bucket.List(ctx, folder)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(objects, func(o bucket.Object) bool { return o.Name == folder+"/"+id }) {
			return errForgotten
		}
	}
	return nil
}

// cleanUp deletes the objects that the backup has written and does not need, and the marker last. It stops at the first
// error, and leaves the rest to Forget.
func (b *creation) cleanUp(ctx context.Context, committed bool) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), stallTimeout)
	defer stop()
	var names []string
	used := map[string]bool{}
	if committed {
		for _, block := range b.manifest.blocks() {
			used[block.Name] = true
		}
	} else {
		names = append(names, manifestFolder+"/"+b.manifest.ID)
	}
	for _, block := range b.written {
		if !used[block.Name] && (committed || !b.published) {
			names = append(names, block.Name)
		}
	}
	for _, name := range append(names, runningFolder+"/"+b.manifest.ID) {
		if b.repo.bucket.Delete(ctx, name) != nil {
			return
		}
	}
}

// RecordSuccess tells the broker that a complete backup has ended, for its metrics.
func RecordSuccess(ctx context.Context, api *client.Client) error {
	return api.Post(ctx, "/warren/backups/last-success", nil, nil)
}
