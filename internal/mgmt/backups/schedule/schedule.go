// Package schedule makes the backups that a node's settings ask for. It runs package backup inside the node, as a
// client of the node's own API, so these backups are the same as those of mqctl. internal/node runs the Scheduler, and
// serves its Routes.
//
// The nodes share no state. When a backup is due they take turns, in the order of their names: a node makes the backup
// unless another node is making it or has made it. So a node that is down, or fails at once, is replaced by the next.
// Two backups at the same time are harmless.
package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mqctl/backup"
)

const (
	runsKept  = 20
	turn      = 15 * time.Second // of each node, when a backup is due
	queueWait = 15 * time.Second // for a queue that is down
	stopWait  = 5 * time.Second  // for a cancelled backup to delete its blocks; the next Forget deletes the rest
)

// Options are the parameters of New.
type Options struct {
	Settings config.Backup
	Node     string // this node's name
	Log      *slog.Logger
}

// A Scheduler makes the backups of one node, one at a time. Any goroutine may call its methods.
type Scheduler struct {
	opt       Options
	api       *client.Client // set by Run
	requested chan struct{}  // has an element from begin until Run takes it

	mu   sync.Mutex // guards runs
	runs []Run      // oldest first; only the last may be Running
}

// A State is the outcome of a Run.
type State string

// The states of a Run.
const (
	Running    State = "running"
	Complete   State = "complete"
	Incomplete State = "incomplete" // the backup exists, but lacks a queue or some messages
	Failed     State = "failed"     // there is no new backup
)

// A Run is one attempt at a backup, as the API shows it. Times are in Unix milliseconds.
type Run struct {
	Node     string `json:"node"`
	State    State  `json:"state"`
	Began    int64  `json:"began"`
	Ended    int64  `json:"ended,omitempty"`
	Due      int64  `json:"due,omitempty"` // by the schedule; 0 if a user has started it
	ID       string `json:"id,omitempty"`  // of the backup
	Queues   int    `json:"queues"`
	Messages int64  `json:"messages"`
	Bytes    int64  `json:"bytes"`       // while it is Running: so far
	Added    int64  `json:"added_bytes"` // to the location
	Error    string `json:"error,omitempty"`
}

// New returns a Scheduler, which does nothing until Run is called.
func New(opt Options) *Scheduler { return &Scheduler{opt: opt, requested: make(chan struct{}, 1)} }

// Runs returns the last runs since the node's start, oldest first.
func (s *Scheduler) Runs() []Run {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.runs)
}

// Failure returns why and when the last run that has ended was not complete; "" if it was, or if there is none.
func (s *Scheduler) Failure() (reason string, at time.Time) {
	for _, r := range slices.Backward(s.Runs()) {
		if r.State == Complete {
			break
		} else if r.State != Running {
			return r.Error, time.UnixMilli(r.Ended)
		}
	}
	return "", time.Time{}
}

var errRunning = errors.New("this node is making a backup already")

// begin adds a run, and has Run make it.
func (s *Scheduler) begin(due int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.runs); n > 0 && s.runs[n-1].State == Running {
		return errRunning
	}
	s.runs = append(s.runs[max(0, len(s.runs)+1-runsKept):],
		Run{Node: s.opt.Node, State: Running, Began: time.Now().UnixMilli(), Due: due})
	s.requested <- struct{}{}
	return nil
}

// update changes the run that is Running.
func (s *Scheduler) update(change func(*Run)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.runs[len(s.runs)-1])
}

// Run makes backups through the node's API, until stop is closed. The settings must have a location.
func (s *Scheduler) Run(api *rest.Server, stop <-chan struct{}) {
	s.api, _ = client.New(client.Options{URL: "http://node", Dial: api.ServeOwn()}) // the URL is valid
	ctx, cancel := context.WithCancelCause(context.Background())
	ended := make(chan struct{})
	go s.follow(ctx) // ends with ctx
	go func() {      // ends with ctx, unless the location does not answer
		defer close(ended)
		defer s.api.Close()
		for {
			select {
			case <-s.requested:
				s.backUp(ctx)
			case <-ctx.Done():
				return
			}
		}
	}()
	<-stop
	cancel(errors.New("the node has stopped"))
	select {
	case <-ended:
	case <-time.After(stopWait):
	}
}

// follow begins the runs of the schedule.
func (s *Scheduler) follow(ctx context.Context) {
	for {
		due := s.opt.Settings.Next(time.Now())
		if due.IsZero() || !sleepUntil(ctx, due) {
			return
		}
		// A node that cannot ask the others does not wait for them.
		var nodes []Schedule
		s.api.Get(ctx, "/warren/backup-schedules", &nodes)
		ahead := slices.DeleteFunc(nodes, func(n Schedule) bool { return n.Schedule == "" || n.Node >= s.opt.Node })
		if !sleepUntil(ctx, due.Add(time.Duration(len(ahead))*turn)) {
			return
		}
		var runs []Run
		s.api.Get(ctx, "/warren/backup-runs", &runs)
		taken := func(r Run) bool { return r.State == Running || r.Due == due.UnixMilli() && r.State != Failed }
		if !slices.ContainsFunc(runs, taken) {
			s.begin(due.UnixMilli()) // unless a user has just begun one
		}
	}
}

// sleepUntil waits for a time of day, also if the clock is set meanwhile. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, t time.Time) bool {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		if !pulse.Sleep(ctx.Done(), min(left, time.Minute)) {
			return false
		}
	}
	return ctx.Err() == nil
}

// backUp makes the run that is Running, and logs its outcome.
func (s *Scheduler) backUp(ctx context.Context) {
	state, err := s.create(ctx)
	s.update(func(r *Run) {
		r.State, r.Ended = state, time.Now().UnixMilli()
		log := s.opt.Log.With("state", state, "location", s.opt.Settings.Location, "id", r.ID)
		if err != nil {
			r.Error = err.Error()
			log.Error("backup has ended with an error", "error", err)
		} else {
			log.Info("backup has ended", "messages", r.Messages, "added_bytes", r.Added)
		}
	})
}

func (s *Scheduler) create(ctx context.Context) (_ State, err error) {
	cfg := s.opt.Settings
	var key *backup.Key
	if cfg.KeyFile != "" {
		key, err = backup.ReadKey(cfg.KeyFile)
		if err != nil {
			return Failed, fmt.Errorf("warren.backup.key_file: %w", err)
		}
	}
	repo, err := backup.Open(cfg.Location, key)
	if err != nil {
		return Failed, fmt.Errorf("warren.backup.location: %w", err)
	}
	progress := func(_, done int64) { s.update(func(r *Run) { r.Bytes += done }) }
	m, err := repo.Create(ctx, s.api, backup.CreateOptions{
		Options: backup.Options{MaxRate: cfg.MaxRate, Progress: progress}, Wait: queueWait,
	})
	if err != nil {
		return Failed, cmp.Or(context.Cause(ctx), err)
	}
	sum := m.Summary()
	s.update(func(r *Run) {
		r.ID, r.Queues, r.Messages, r.Bytes, r.Added = m.ID, sum.Queues, sum.Messages, sum.Bytes, m.Added
	})
	if gaps := m.Gaps(); gaps != nil {
		return Incomplete, fmt.Errorf("%s (queues with gaps: %d)", gaps[0], len(gaps))
	}
	if err := backup.RecordSuccess(ctx, s.api); err != nil {
		return Complete, fmt.Errorf("the backup is not recorded as the last success: %w", err)
	}
	if cfg.KeepLast > 0 {
		if _, err := repo.Forget(ctx, backup.ForgetOptions{KeepLast: cfg.KeepLast, Like: m}); err != nil {
			return Complete, fmt.Errorf("the old backups are not deleted: %w", err)
		}
	}
	return Complete, nil
}
