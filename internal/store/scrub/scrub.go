// Package scrub reads everything that a node has stored, so that damage is found while other copies still exist. It
// checks the files of the message log and each live message, has damage repaired, and compares the copies of the queues
// that the node leads. A pass runs in the background at a limited rate, or at once for an operator.
//
// internal/node makes the Scrubber and is its Cluster. The management API calls Verify.
//
//	scrub.go       a pass over files and logs
//	background.go  the schedule, its progress on disk, and the budget of CPU time
//	compare.go     digests, and the comparison of copies
//	badblocks.go   blocks that the disk fails to read
//
// The package does not fetch or write messages itself, and gives up no message: only its queue does that.
package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// Options configure a Scrubber.
type Options struct {
	Store     *store.Store
	Cluster   Cluster // nil on a single node
	Owner     func(log uint64) integrity.Subject
	Incidents *integrity.Recorder
	Log       *slog.Logger
	// Definitions checks the log of definitions, and reports damage itself; nil: no check. It may restart the node.
	Definitions func() error
	// Quarantine takes the records that a bad block has hidden from a start: see store.Store.RecoverHidden.
	Quarantine func(log uint64, next func() ([]store.Message, error)) error

	Interval time.Duration // from the beginning of a background pass to that of the next; 0: no such passes
	Share    float64       // fraction of one core that the background may use, above 0
	Damaged  bool          // the start has found damage, so that the first pass does not wait

	// Save stores the progress of the background pass. Saved is what an earlier process has passed to it last.
	Save  func([]byte) error
	Saved []byte
}

// A Cluster has the logs that this node shares with others. Their messages are numbered alike on all nodes.
type Cluster interface {
	// Logs returns the logs of which this node has a replica, in any order.
	Logs() []uint64
	// Last returns the last message of a log. replicated is false if no other node has ever had a replica of the log,
	// or if this node has none.
	Last(log uint64) (last uint64, replicated bool)
	// Verify is store.Queue.Verify for a replicated log.
	Verify(log, from, to uint64, maxBytes int, yield func(*store.Message)) store.Verified
	// Repair fetches messages from other nodes, and writes them again. complete is false if a node which may have some
	// of them does not answer.
	Repair(ctx context.Context, log uint64, messages []uint64) (complete bool)
	// Restore takes over records that a bad block has hidden, and returns those that the log does not take back.
	Restore(log uint64, list []store.Message) (rest []store.Message)
	// Mirrors returns the in-sync mirrors of a log that this node leads, each with the last committed message that it
	// has. It returns nil for other logs.
	Mirrors(log uint64) map[string]uint64
	// Ask passes a request to Scrubber.Answer on another node.
	Ask(ctx context.Context, node string, request []byte) ([]byte, error)
	// Differs stops the queue of a log that this node leads, because the copy of a node has other contents.
	Differs(log uint64, node string)
}

// A Report is the progress of a pass on one node, and in the end its result.
type Report struct {
	Bytes      int64 `json:"bytes"`       // of the records that were read
	TotalBytes int64 `json:"total_bytes"` // of the live records when the pass began
	Messages   int64 `json:"messages"`    // that were read; for a stream: chunks
	Compared   int64 `json:"compared"`    // messages that were compared with at least one mirror
	Damaged    int64 `json:"damaged"`     // messages and files
	Repaired   int64 `json:"repaired"`    // of these

	Problems []Problem `json:"problems,omitempty"` // the first problemsMax
}

// A Problem is damage that a pass has not repaired, or a comparison that it could not make.
type Problem struct {
	integrity.Subject
	Messages int64  `json:"messages,omitempty"` // 0 for a file, or if the number is unknown
	Reason   string `json:"reason"`
}

const (
	problemsMax = 1000
	stepBytes   = 1 << 20 // of the records that are read at once
	knownMax    = 1 << 16 // limit on Scrubber.known
)

// A Scrubber checks one node. Its methods may be called by any goroutine.
type Scrubber struct {
	opt    Options
	life   context.Context // ends with Close
	end    context.CancelFunc
	budget budget

	read      atomic.Int64 // bytes, since the start
	passDue   atomic.Bool  // a file had a fault, so that the next background pass does not wait
	completed atomic.Int64 // end of the last complete background pass, in Unix milliseconds

	files  chan struct{} // semaphore for store.Store.CheckFiles
	inside sync.RWMutex  // read-locked while the store is used, so that Close can wait

	mu    sync.Mutex       // guards known
	known map[message]bool // damaged messages that were reported, so that the next pass does not count them again
}

type message struct{ log, number uint64 }

// New returns a Scrubber that does nothing in the background before Run is called.
func New(opt Options) *Scrubber {
	s := &Scrubber{opt: opt, files: make(chan struct{}, 1), known: map[message]bool{}}
	s.life, s.end = context.WithCancel(context.Background())
	s.budget.share = opt.Share
	s.passDue.Store(opt.Damaged)
	return s
}

// enter returns a context that also ends with Close, which waits until leave is called.
func (s *Scrubber) enter(ctx context.Context) (_ context.Context, leave func()) {
	ctx, cancel := context.WithCancel(ctx)
	s.inside.RLock()
	unwatch := context.AfterFunc(s.life, cancel)
	if s.life.Err() != nil {
		cancel()
	}
	return ctx, func() {
		unwatch()
		cancel()
		s.inside.RUnlock()
	}
}

// Close ends all work and waits for that. Then it heals files that were deleted or replaced, while the process still
// has their data, until ctx ends. The store must be closed after it.
func (s *Scrubber) Close(ctx context.Context) {
	s.end()
	s.inside.Lock()
	defer s.inside.Unlock()
	(&pass{Scrubber: s, ctx: ctx}).checkFiles(false)
}

// Stats returns the bytes that were read since the start, and the end of the last complete background pass, which is
// zero if there was none.
func (s *Scrubber) Stats() (bytes int64, completed time.Time) {
	if at := s.completed.Load(); at != 0 {
		completed = time.UnixMilli(at)
	}
	return s.read.Load(), completed
}

// Verify checks some logs now, at full speed; nil means all, and the definitions. It checks the files in either case.
// progress is called after each step, on the caller's goroutine. An error means that ctx or the Scrubber has ended.
func (s *Scrubber) Verify(ctx context.Context, logs []uint64, progress func(Report)) (Report, error) {
	ctx, leave := s.enter(ctx)
	defer leave()
	p, all := &pass{Scrubber: s, ctx: ctx}, logs == nil
	if all {
		logs = s.logs()
	}
	for _, log := range logs {
		if q := s.opt.Store.Find(log); q != nil {
			p.report.TotalBytes += q.Bytes()
		}
	}
	progress(p.report)
	p.checkFiles(false)
	for _, log := range logs {
		p.checkLog(log, 1, func(uint64) { progress(p.report) })
		progress(p.report)
	}
	p.checkFiles(true)
	err := ctx.Err()
	if all {
		p.checkDefinitions()
	}
	return p.report, err
}

// logs returns the logs of this node, in ascending order.
func (s *Scrubber) logs() []uint64 {
	var logs []uint64
	if c := s.opt.Cluster; c != nil {
		logs = c.Logs()
	}
	logs = slices.AppendSeq(logs, s.opt.Store.Queues())
	slices.Sort(logs)
	return slices.Compact(logs)
}

// A pass is one run over files and logs. Its methods return early when ctx ends.
type pass struct {
	*Scrubber
	ctx     context.Context
	paced   bool // it keeps to the budget
	report  Report
	pending []uint64 // logs whose repair waits for another node
}

// work calls f, unless the pass has ended. In the background it waits for the budget first.
func (p *pass) work(f func()) error {
	if p.paced {
		return p.budget.spend(p.ctx, f)
	}
	if err := p.ctx.Err(); err != nil {
		return err
	}
	f()
	return nil
}

func (p *pass) problem(of integrity.Subject, messages int64, reason string) {
	if len(p.report.Problems) < problemsMax {
		p.report.Problems = append(p.report.Problems, Problem{of, messages, reason})
	}
}

// checkFiles checks and heals the files of the store. thorough also reads their metadata; it comes last in a pass,
// because some files can be healed only after their messages are repaired.
func (p *pass) checkFiles(thorough bool) {
	select {
	case p.files <- struct{}{}:
		defer func() { <-p.files }()
	case <-p.ctx.Done():
		return
	}
	if (thorough || p.paced) && p.opt.Store.HidesRecords() { // once in a pass, and in each quick check
		p.recoverHidden()
	}
	pace := p.work
	if !thorough {
		pace = nil
	}
	faults, _ := p.opt.Store.CheckFiles(p.ctx, pace) // the only error is the end of the pass
	for _, f := range faults {
		file := integrity.Subject{File: f.File}
		if f.Fresh {
			p.passDue.Store(true)
			p.opt.Incidents.Record(integrity.Incident{Kind: integrity.Found, Subject: file, Cause: f.Err.Error()})
		}
		if f.Healed || thorough {
			p.report.Damaged++
		}
		if f.Healed {
			p.report.Repaired++
			p.opt.Incidents.Record(integrity.Incident{Kind: integrity.Repaired, Subject: file})
		} else if thorough {
			p.problem(file, 0, f.Err.Error()+", and the node still depends on the file")
		}
	}
}

// checkDefinitions comes last in a pass, because a node repairs its definitions by a restart.
func (p *pass) checkDefinitions() {
	var err error
	if p.opt.Definitions != nil && p.work(func() { err = p.opt.Definitions() }) == nil && err != nil {
		p.problem(Definitions, 0, err.Error())
	}
}

// Definitions is the subject of incidents and problems of the log of definitions.
var Definitions = integrity.Subject{File: "(definitions)"}

// A replica is this node's copy of one log.
type replica struct {
	log        uint64
	last       uint64 // messages that come later are left to the next pass
	replicated bool
	verify     func(from, to uint64, maxBytes int, yield func(*store.Message)) store.Verified
}

// open returns this node's copy of a log, nil if it has none.
func (s *Scrubber) open(log uint64) *replica {
	if c := s.opt.Cluster; c != nil {
		if last, replicated := c.Last(log); replicated {
			return &replica{log, last, true, func(from, to uint64, most int, f func(*store.Message)) store.Verified {
				return c.Verify(log, from, to, most, f)
			}}
		}
	}
	if q := s.opt.Store.Find(log); q != nil {
		return &replica{log, q.Last(), false, q.Verify}
	}
	return nil
}

// A batch is the result of one read.
type batch struct {
	store.Verified
	digests []digest // of the readable messages of a replicated log
	damaged []uint64
	lost    int64 // loss records
	read    int   // messages
	err     error // of the first damaged message

	diskFails bool // some of the damaged messages have store.ErrIO, and may be intact
}

// readBatch reads the next messages in [from, to]. ok is false if the pass has ended.
func (p *pass) readBatch(r *replica, from, to uint64, digests bool) (b batch, ok bool) {
	var h hasher
	err := p.work(func() {
		b.Verified = r.verify(from, to, stepBytes, func(m *store.Message) {
			b.read++
			switch {
			case m.Err != nil:
				b.damaged = append(b.damaged, m.Seq)
				b.diskFails = b.diskFails || errors.Is(m.Err, store.ErrIO)
				if b.err == nil {
					b.err = m.Err
				}
			case m.Kind == store.KindLoss:
				b.lost++
			case digests:
				b.digests = append(b.digests, digest{m.Seq, h.sum(m)})
			}
		})
	})
	p.read.Add(b.Bytes)
	if n := int64(b.Restored); n > 0 {
		in := integrity.Incident{Subject: p.opt.Owner(r.log), Messages: n, Cause: "only the system's cache was intact"}
		for _, in.Kind = range []integrity.Kind{integrity.Found, integrity.Repaired} {
			p.opt.Incidents.Record(in)
		}
		p.report.Damaged, p.report.Repaired = p.report.Damaged+n, p.report.Repaired+n
	}
	return b, err == nil
}

// checkLog checks the messages of a log from a number on. step is called after each read, with the next number.
func (p *pass) checkLog(log, from uint64, step func(next uint64)) {
	var r *replica
	if p.work(func() { r = p.open(log) }) != nil || r == nil {
		return
	}
	var unreadable, pending int64
	c := p.compare(r)
	for from != 0 && from <= r.last {
		b, ok := p.readBatch(r, from, r.last, c.active())
		if !ok {
			return
		}
		p.report.Bytes, p.report.Messages = p.report.Bytes+b.Bytes, p.report.Messages+int64(b.read)
		unreadable += b.lost
		if len(b.damaged) > 0 {
			if left, waits := p.repair(r, &b); waits {
				pending += left
			} else {
				unreadable += left
			}
		}
		p.report.Compared += c.add(b.digests)
		from = b.Next
		if from != 0 && p.ctx.Err() == nil {
			step(from)
		}
	}
	if unreadable > 0 {
		p.problem(p.opt.Owner(log), unreadable, "unreadable, and no other copy is left")
	}
	if pending > 0 {
		p.pending = append(p.pending, log)
		p.problem(p.opt.Owner(log), pending, "unreadable, and a node or a disk that may have a copy does not answer")
	}
	if q := p.opt.Store.Find(log); r.replicated && q != nil && len(q.Missing()) > 0 {
		p.problem(p.opt.Owner(log), 0, "messages are missing, and are not yet copied from another node")
	}
	c.conclude()
}

// repair reports the damaged messages of a batch and has them repaired. It returns how many are still unreadable, and
// whether a later attempt may succeed.
func (p *pass) repair(r *replica, b *batch) (left int64, pending bool) {
	if n := p.remember(r.log, b.damaged, true); n > 0 {
		p.opt.Incidents.Record(integrity.Incident{
			Kind: integrity.Found, Subject: p.opt.Owner(r.log), Messages: n, Cause: "unreadable on disk", Err: b.err,
		})
	}
	still, pending := b.damaged, b.diskFails
	var lost int64
	if r.replicated {
		pending = !p.opt.Cluster.Repair(p.ctx, r.log, b.damaged)
		// Only the disk can tell whether a repair has worked.
		still = nil
		for from, last := b.damaged[0], b.damaged[len(b.damaged)-1]; from != 0; {
			again, ok := p.readBatch(r, from, last, false)
			if !ok {
				return int64(len(b.damaged)), true
			}
			still, from = append(still, again.damaged...), again.Next
			pending, lost = pending || again.diskFails, lost+again.lost
		}
		p.remember(r.log, b.damaged, false)
		p.remember(r.log, still, true)
	}
	p.report.Damaged += int64(len(b.damaged))
	left = min(int64(len(still))+lost, int64(len(b.damaged)))
	p.report.Repaired += int64(len(b.damaged)) - left
	return left, pending
}

// remember notes whether messages are damaged, and returns how many were not known to be.
func (s *Scrubber) remember(log uint64, numbers []uint64, damaged bool) (fresh int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range numbers {
		m := message{log, n}
		if !s.known[m] {
			fresh++
		}
		if !damaged {
			delete(s.known, m)
		} else if len(s.known) < knownMax {
			s.known[m] = true
		}
	}
	return fresh
}
