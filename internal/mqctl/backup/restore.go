package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// RestoreOptions are the parameters of Restore.
type RestoreOptions struct {
	Options
	VHost   string   // "": all
	ToVHost string   // the new name of VHost; "": the same
	Queues  []string // of VHost, or topics, or exchanges with messages; nil: all, and the vhost's other definitions
	As      string   // the new name of the only queue or topic in Queues; "": the same

	WithLinks    bool
	SkipExisting bool // leave out the queues whose names are taken
	SkipDamaged  bool // leave out the queues that the backup lacks, or whose blocks are damaged
	SkipRefused  bool // leave out the definitions that the broker refuses
	DryRun       bool // read and check everything, and change nothing
}

// A Restored describes a restore.
type Restored struct {
	Queues  int
	Logs    []*RestoredLog
	Skipped []string // what the options have left out, each with the reason
	Kept    []string // see wire.Plan
	Added   []string // likewise
	Links   int      // shovels and upstreams that were left out
}

// A RestoredLog describes one log of a restore. Its Owner has the new names.
type RestoredLog struct {
	*Log
	Expired    int64  // messages whose time to live is over
	OverLimit  int64  // messages above the length limit of the queue, which drops them
	NextOffset uint64 // of a stream

	partial bool // only what belongs to the restored queues is wanted of an exchange's log
	target  wire.Log
	err     error // wraps ErrDamaged
}

// A Conflict is the error for a restore that would change existing queues.
type Conflict struct{ wire.Plan }

func (*Conflict) Error() string { return "the restore would change existing queues" }

// A Refused is the error for definitions that the broker does not accept.
type Refused struct{ Reasons []string }

func (*Refused) Error() string { return "the broker refuses some definitions" }

// A LogError says why a queue or an exchange cannot be restored. It wraps ErrDamaged.
type LogError struct {
	wire.Owner
	Err error
}

func (e *LogError) Error() string { return e.Owner.String() + ": " + e.Err.Error() }
func (e *LogError) Unwrap() error { return e.Err }

// ErrUnknownOutcome is wrapped by the error of a restore whose last step has had no answer.
var ErrUnknownOutcome = errors.New("the broker has either all of the restore or nothing")

// A restoration is a restore in progress.
type restoration struct {
	Restored
	options RestoreOptions
	repo    *Repository
	broker  *broker
	doc     *definitions.Document
	path    string // of the restore in the API

	newNames       map[string]string // of the queues, by their names in the backup; nil without As
	namedExchanges map[string]bool   // among Queues
	emptySessions  []*RestoredLog    // queues of MQTT sessions, which need no logs unless their store is merged

	clusterVersion int      // of the backup
	refused        []string // as in the plan
}

// Covers reports whether a backup has all that o chooses. A backup of some queues does not cover their vhost, and a
// backup of a vhost does not cover the broker.
func (o *RestoreOptions) Covers(m *Manifest) bool {
	if o.Queues == nil && m.Scope.Queue != "" || o.VHost == "" && m.Scope.VHost != "" {
		return false
	}
	r := restoration{options: *o}
	return r.choose(m) == nil
}

// Restore adds a backup, or a part of it, to a running broker. It returns when the queues exist; see AwaitMirrors.
// After an error the broker is unchanged, unless the error wraps ErrUnknownOutcome or ErrIncomplete.
func (r *Repository) Restore(
	ctx context.Context, api *client.Client, m *Manifest, o RestoreOptions,
) (*Restored, error) {
	s := &restoration{options: o, repo: r, broker: newBroker(api, o.MaxRate), clusterVersion: m.ClusterVersion}
	if err := s.choose(m); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.leaveOutUnknownUsers(ctx), s.leaveOutDamaged()); err != nil {
		return nil, err
	}
	plan, err := s.plan(ctx)
	if err != nil {
		return nil, err
	}
	if !o.DryRun {
		s.path = client.Path("warren", "restores", strconv.FormatUint(plan.ID, 10))
		defer s.broker.hold(ctx, s.path)()
	}
	if err := s.uploadAll(ctx); err != nil {
		return nil, err
	}
	if err := s.leaveOutDamaged(); err != nil {
		return nil, err
	}
	s.Queues = len(s.doc.Queues)
	if o.DryRun {
		s.skipUnmerged()
		return &s.Restored, nil
	}
	if err := s.seal(ctx); err != nil {
		return nil, err
	}
	return &s.Restored, s.finish(ctx)
}

// choose reduces the definitions and the logs of m to those of the options, and gives them their new names.
func (s *restoration) choose(m *Manifest) (err error) {
	o := &s.options
	s.doc, err = definitions.Parse(m.Definitions)
	if err != nil {
		return damaged("the definitions of the backup: " + err.Error())
	}
	doc, vhost := s.doc, cmp.Or(o.ToVHost, o.VHost)
	if o.VHost != "" {
		keepVHost(doc, o.VHost, vhost)
		if len(doc.VHosts) == 0 {
			return scopeError(fmt.Sprintf("the backup has no vhost '%s'", o.VHost))
		}
	}
	if o.Queues != nil {
		if err := s.chooseQueues(m, vhost); err != nil {
			return err
		}
	}
	if !o.WithLinks {
		s.Links = removeLinks(doc)
	}
	// Two brokers with one name would confuse federation.
	keep(&doc.GlobalParameters, func(p *definitions.GlobalParameter) bool { return p.Name != "cluster_name" })
	for i := range doc.Queues { // the default type of the vhost or of the broker may be different now
		doc.Queues[i].Type = cmp.Or(doc.Queues[i].Type, "classic")
	}
	return s.chooseLogs(m)
}

// chooseLogs chooses the logs for s.doc.
func (s *restoration) chooseLogs(m *Manifest) error {
	o := &s.options
	pattern, err := regexp.Compile(m.Scope.Queue)
	if err != nil {
		return damaged("the scope of the backup: " + err.Error())
	}
	queues := map[name]bool{}
	for _, q := range s.doc.Queues {
		queues[name{q.VHost, q.Name}] = true
	}
	for _, l := range m.Logs {
		if o.VHost != "" && l.VHost != o.VHost {
			continue
		}
		renamed := *l
		renamed.VHost = cmp.Or(o.ToVHost, l.VHost)
		if !l.IsExchange() && o.As != "" {
			renamed.Name = s.newNames[l.Name]
		}
		r := &RestoredLog{Log: &renamed, target: wire.Log{Owner: renamed.Owner, Start: l.Start, Origin: l.Origin}}
		if l.Missing != "" {
			r.err = damaged("the backup lacks its messages: " + l.Missing)
		}
		r.partial = l.IsExchange() && !s.namedExchanges[l.Name] && (o.Queues != nil || !pattern.MatchString(l.Name))
		// A partitioned queue needs all its logs. The log of a subscription has its start, and follows that of its
		// stream.
		needed := len(l.Blocks) > 0 || l.Missing != "" || !l.IsExchange() && l.Kind != catalog.KindQueue
		switch {
		case !l.IsExchange() && o.Queues != nil && !queues[nameOf(r.Owner)]:
		case r.partial && !serves(s.doc, r.Owner):
			s.skipUnrelated(r)
		case needed:
			s.Logs = append(s.Logs, r)
		case sessionQueues(r.Name) != nil:
			s.emptySessions = append(s.emptySessions, r)
		}
	}
	return nil
}

// leaveOutUnknownUsers removes the permissions and keys of users that neither the restore nor the broker has.
func (s *restoration) leaveOutUnknownUsers(ctx context.Context) error {
	var users []struct{ Name string }
	if err := s.broker.api.Get(ctx, "/users?columns=name", &users); err != nil {
		return err
	}
	known := map[string]bool{}
	for _, u := range users {
		known[u.Name] = true
	}
	for _, u := range s.doc.Users {
		known[u.Name] = true
	}
	keep(&s.doc.TopicPermissions, func(p *definitions.TopicPermission) bool { return known[p.User] })
	keep(&s.doc.AccessKeys, func(k *definitions.AccessKey) bool { return known[k.User] })
	keep(&s.doc.Permissions, func(p *definitions.Permission) bool {
		if !known[p.User] {
			s.skip("permissions of user '%s' in vhost '%s': the broker has no such user", p.User, p.VHost)
		}
		return known[p.User]
	})
	return nil
}

func (s *restoration) skip(format string, args ...any) {
	s.Skipped = append(s.Skipped, fmt.Sprintf(format, args...))
}

// leaveOut removes logs. A queue is removed with its bindings. An exchange stays, because queues are bound to it.
func (s *restoration) leaveOut(owners map[wire.Owner]bool) {
	s.Logs = slices.DeleteFunc(s.Logs, func(l *RestoredLog) bool { return owners[l.Whole()] })
	s.emptySessions = slices.DeleteFunc(s.emptySessions, func(l *RestoredLog) bool { return owners[l.Whole()] })
	keepQueues(s.doc, func(q *definitions.Queue) bool { return !owners[queueOwner(name{q.VHost, q.Name})] })
}

func queueOwner(q name) wire.Owner {
	return wire.Owner{VHost: q.vhost, Kind: catalog.KindQueue, Name: q.name}
}

// leaveOutDamaged removes the queues with damaged logs and the subscriptions of such streams, or returns their errors.
func (s *restoration) leaveOutDamaged() error {
	var all []error
	owners := map[wire.Owner]bool{}
	for _, l := range s.Logs {
		if l.err != nil && !owners[l.Whole()] {
			owners[l.Whole()] = true
			all = append(all, &LogError{l.Owner, l.err})
		}
	}
	if !s.options.SkipDamaged {
		return errors.Join(all...)
	}
	for _, err := range all {
		s.skip("%v", err)
	}
	topics, leftOut := topicsOf(s.doc), func(stream name) bool { return owners[queueOwner(stream)] }
	for i := range s.doc.Queues {
		q := &s.doc.Queues[i]
		if slices.ContainsFunc(streamsOf(q, topics), leftOut) {
			owners[queueOwner(name{q.VHost, q.Name})] = true
			s.skip("%s: its stream is left out", queueOwner(name{q.VHost, q.Name}))
		}
	}
	s.leaveOut(owners)
	return nil
}

// request returns the restore as it is now.
func (s *restoration) request() (r wire.Restore, err error) {
	r.ClusterVersion, r.Refused = s.clusterVersion, s.refused
	for _, l := range s.Logs {
		r.Logs = append(r.Logs, l.target)
	}
	r.Definitions, err = json.Marshal(s.doc.Complete())
	return r, err
}

// ask returns the broker's plan. If the plan has conflicts, the error is a *Conflict.
func (s *restoration) ask(ctx context.Context, dryRun bool) (*wire.Plan, error) {
	request, err := s.request()
	if err != nil {
		return nil, err
	}
	plan, path := new(wire.Plan), "/warren/restores?dry_run="+strconv.FormatBool(dryRun)
	if err := s.broker.api.Post(ctx, path, request, plan); err != nil {
		return nil, err
	}
	if len(plan.Existing)+len(plan.Affected) > 0 {
		return plan, &Conflict{*plan}
	}
	if len(plan.Logs) != len(s.Logs) || len(plan.MaxLengths) != len(s.Logs) {
		return nil, errIncompleteAnswer
	}
	return plan, nil
}

// plan gets the broker's consent, and begins the restore unless it is a dry run.
func (s *restoration) plan(ctx context.Context) (*wire.Plan, error) {
	plan, err := s.ask(ctx, true)
	if plan != nil && s.chooseMerges(plan) {
		plan, err = s.ask(ctx, true)
	}
	if conflict := (*Conflict)(nil); errors.As(err, &conflict) && s.options.SkipExisting {
		owners := map[wire.Owner]bool{}
		for _, o := range conflict.Existing {
			owners[o] = true
			s.skip("%s: it exists", o)
		}
		s.skipRests(owners)
		s.leaveOut(owners)
		plan, err = s.ask(ctx, true)
	}
	if err == nil && len(plan.Refused) > 0 && !s.options.SkipRefused {
		err = &Refused{plan.Refused}
	}
	if err == nil {
		s.refused = plan.Refused
		err = s.checkDiskSpace(ctx, plan)
	}
	if err == nil && !s.options.DryRun {
		plan, err = s.ask(ctx, false)
	}
	if err != nil {
		return nil, err
	}
	s.Skipped, s.Kept, s.Added = append(s.Skipped, plan.Refused...), plan.Kept, plan.Added
	for i, l := range s.Logs {
		l.target = plan.Logs[i]
		if limit := plan.MaxLengths[i]; limit >= 0 {
			l.OverLimit = max(l.Messages-limit, 0)
		}
	}
	owners := map[wire.Owner]bool{}
	for _, o := range plan.Unused {
		owners[o.Whole()] = true
	}
	s.leaveOut(owners)
	return plan, nil
}

// checkDiskSpace returns an error if the uploads would raise a disk alarm, which blocks all publishers.
func (s *restoration) checkDiskSpace(ctx context.Context, plan *wire.Plan) error {
	needed := map[string]uint64{}
	for i, l := range s.Logs {
		for _, b := range l.Blocks {
			needed[plan.Logs[i].Node] += uint64(b.RawSize) * b.Live.Len() / max(b.Records, 1)
		}
	}
	var nodes []struct {
		Name  string
		Free  *int64 `json:"disk_free"`
		Limit int64  `json:"disk_free_limit"`
	}
	if err := s.broker.api.Get(ctx, "/nodes?columns=name,disk_free,disk_free_limit", &nodes); err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Free == nil {
			continue
		}
		if room := uint64(max(*n.Free-n.Limit, 0)); needed[n.Name] > room {
			return fmt.Errorf("node %s would get %s, and has %s until its disk alarm",
				n.Name, humanize.Bytes(needed[n.Name]), humanize.Bytes(room))
		}
	}
	return nil
}

// uploadAll uploads the logs, or in a dry run only reads them. Damage sets RestoredLog.err.
func (s *restoration) uploadAll(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(parallelLogs)
	for _, l := range s.Logs {
		for _, b := range l.Blocks {
			s.options.progress(int64(b.RawSize), 0)
		}
	}
	for _, l := range s.Logs {
		all.Go(func() error {
			err := s.upload(ctx, l)
			if !errors.Is(err, ErrDamaged) {
				return err
			}
			l.err = err
			if s.options.SkipDamaged || s.options.DryRun {
				return nil
			}
			return &LogError{l.Owner, err}
		})
	}
	return all.Wait()
}

// A fetched is a block that is being read.
type fetched struct {
	done       sync.WaitGroup
	records    *[]byte // from borrow
	expired    int64
	nextOffset uint64
	err        error
}

// readAhead is the number of blocks of a log that are read while an earlier block is uploaded.
const readAhead = 3

// upload sends the blocks of a log in order.
func (s *restoration) upload(ctx context.Context, l *RestoredLog) error {
	ctx, stop := context.WithCancel(ctx)
	var ahead []*fetched
	defer func() {
		stop()
		for _, f := range ahead {
			f.done.Wait()
		}
	}()
	path := s.path + client.Path("nodes", l.target.Node, "logs", strconv.FormatUint(l.target.Number, 10))
	for i, b := range l.Blocks {
		for next := i + len(ahead); next < len(l.Blocks) && len(ahead) <= readAhead; next++ {
			ahead = append(ahead, s.fetch(ctx, l.Kind, l.Blocks[next]))
		}
		f := ahead[0]
		f.done.Wait()
		if f.err != nil {
			return f.err
		}
		l.Expired, l.NextOffset = l.Expired+f.expired, max(l.NextOffset, f.nextOffset)
		if !s.options.DryRun {
			if err := s.broker.post(ctx, path, *f.records, nil); err != nil {
				return fmt.Errorf("node %s: %w", l.target.Node, err)
			}
		}
		if err := s.broker.pace(ctx, len(*f.records)); err != nil {
			return err
		}
		buffers.Put(f.records)
		ahead = ahead[1:]
		s.options.progress(0, int64(b.RawSize))
	}
	return nil
}

// fetch begins to read a block of a log of the given kind.
func (s *restoration) fetch(ctx context.Context, kind string, b *Block) *fetched {
	f, now := &fetched{records: borrow()}, time.Now().UnixMilli()
	expires := kind == catalog.KindQueue || catalog.IsPartition(kind) && !catalog.IsSubscription(kind)
	f.done.Go(func() { // ends with its read
		*f.records, f.err = s.repo.readLive(ctx, b, *f.records, func(h *wire.Header, parts []byte) {
			switch {
			case expires && h.Kind == wire.RecordMessage && h.Expires != 0 && h.Expires <= now:
				f.expired++
			case kind == catalog.KindStream && h.Number == b.Live.Last():
				header, _, _ := chunk.ParseHeader(parts[:h.Address]) // the broker reports a chunk that is not valid
				f.nextOffset = header.End()
			}
		})
	})
	return f
}

// seal waits until the nodes have all logs on their disks.
func (s *restoration) seal(ctx context.Context) error {
	byNode := map[string][]wire.Seal{}
	for _, l := range s.Logs {
		seal := wire.Seal{Log: l.target.Number, Deliveries: l.Deliveries, Delivered: l.Delivered}
		for _, b := range l.Blocks {
			seal.Records += b.Live.Len()
		}
		byNode[l.target.Node] = append(byNode[l.target.Node], seal)
	}
	for node, seals := range byNode {
		for some := range slices.Chunk(seals, 4096) {
			if err := s.broker.post(ctx, s.path+client.Path("nodes", node, "seal"), some, nil); err != nil {
				return fmt.Errorf("node %s: %w", node, err)
			}
		}
	}
	return nil
}

func (s *restoration) commit(ctx context.Context) error {
	request, err := s.request()
	if err != nil {
		return err
	}
	err = s.broker.api.Post(ctx, s.path+"/commit", request, nil)
	if status := client.Refused(err); err != nil && (status < 400 || status >= 500) {
		return fmt.Errorf("%v: %w", err, ErrUnknownOutcome)
	}
	return err
}

// downTimeout is how long AwaitMirrors waits for the leader of a queue.
const downTimeout = 20 * time.Second

// AwaitMirrors waits until the running mirrors of the restored queues have all messages. It calls waiting before each
// pause. It fails if a queue stays without a leader.
func (r *Restored) AwaitMirrors(ctx context.Context, api *client.Client, waiting func()) error {
	logs := make([]uint64, len(r.Logs))
	for i, l := range r.Logs {
		logs[i] = l.target.Number
	}
	for allUp := time.Now(); ; {
		var syncing wire.Syncing
		err := api.Post(ctx, "/warren/restores/sync", logs, &syncing)
		switch {
		case err != nil || syncing.Logs+len(syncing.Down) == 0:
			return err
		case len(syncing.Down) == 0:
			allUp = time.Now()
		case time.Since(allUp) > downTimeout:
			down := r.Logs[max(slices.Index(logs, syncing.Down[0]), 0)]
			return fmt.Errorf("%s is down, and has its messages on node %s", down.Owner, down.target.Node)
		}
		waiting()
		if err := sleep(ctx, retryEvery); err != nil {
			return err
		}
	}
}
