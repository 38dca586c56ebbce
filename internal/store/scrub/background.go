package scrub

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

const (
	// quickCheckEvery is the interval of the quick check of the files. A deleted file can be healed only while the
	// process runs, so that check cannot wait for the next pass. It shares its wake-up with other periodic tasks.
	quickCheckEvery = 10 * time.Second
	startDelay      = time.Minute      // before the first read after a start, when the node has its clients to serve
	saveEvery       = time.Minute      // of the progress; a crash repeats that much of a pass
	retryEvery      = 10 * time.Minute // of repairs that wait for another node
)

// A position is the progress of the background passes, as it is saved.
type position struct {
	Began     time.Time `json:"began,omitzero"` // of the current pass, or else of the last one
	Completed time.Time `json:"completed,omitzero"`
	Log       uint64    `json:"log,omitempty"`
	Next      uint64    `json:"next,omitempty"` // message of Log at which the pass continues; 0: none is under way
}

// background is the state of Run.
type background struct {
	*Scrubber
	ctx       context.Context
	at        position
	saved     position
	savedAt   time.Time
	checkedAt time.Time
	failing   int      // store.Store.FailingFiles at that time
	retries   []uint64 // see pass.pending
	retryAt   time.Time
}

// Run is the background scrubber. It returns after Close.
func (s *Scrubber) Run() {
	ctx, leave := s.enter(context.Background())
	defer leave()
	start := time.Now()
	b := &background{Scrubber: s, ctx: ctx, savedAt: start}
	if json.Unmarshal(s.opt.Saved, &b.at) != nil {
		b.at = position{} // a new pass is always safe
	}
	b.saved = b.at
	if !b.at.Completed.IsZero() {
		s.completed.Store(b.at.Completed.UnixMilli())
	}
	defer b.save()
	for pulse.Sleep(ctx.Done(), pulse.Until(quickCheckEvery)) && ctx.Err() == nil {
		b.quickCheck()
		// Began has no monotonic time after a restart. If the clock was set back, its age is negative.
		age := time.Since(b.at.Began)
		due := b.at.Next != 0 || age >= s.opt.Interval || age < 0
		switch {
		case b.passDue.Load(), due && s.opt.Interval > 0 && time.Since(start) >= startDelay:
			b.scrub()
		case len(b.retries) > 0 && time.Now().After(b.retryAt):
			p := b.newPass()
			for _, log := range b.retries {
				p.checkLog(log, 1, func(uint64) { b.keepUp() })
			}
			b.retries, b.retryAt = p.pending, time.Now().Add(retryEvery)
		}
	}
}

func (b *background) newPass() *pass { return &pass{Scrubber: b.Scrubber, ctx: b.ctx, paced: true} }

// quickCheck is the quick check of the files.
func (b *background) quickCheck() {
	b.newPass().checkFiles(false)
	failing := b.opt.Store.FailingFiles()
	if failing > b.failing {
		b.passDue.Store(true)
	}
	b.checkedAt, b.failing = time.Now(), failing
}

// keepUp does the periodic work during a pass.
func (b *background) keepUp() {
	if time.Since(b.checkedAt) >= quickCheckEvery {
		b.quickCheck()
	}
	if time.Since(b.savedAt) >= saveEvery {
		b.save()
	}
}

// scrub begins or continues a pass. It reads as fast as the budget allows, so that the time between two reads of a
// message is about the interval, and an idle node is at rest for most of it.
func (b *background) scrub() {
	if b.at.Next == 0 {
		b.at.Began, b.at.Log, b.at.Next = time.Now(), 0, 1
		b.passDue.Store(false)
	}
	p := b.newPass()
	for _, log := range b.logs() {
		if log < b.at.Log {
			continue
		} else if log > b.at.Log {
			b.at.Log, b.at.Next = log, 1
		}
		p.checkLog(log, b.at.Next, func(next uint64) {
			b.at.Next = next
			b.keepUp()
		})
		b.keepUp()
		if b.ctx.Err() != nil {
			return
		}
	}
	p.checkFiles(true)
	if b.ctx.Err() != nil {
		return
	}
	b.at = position{Began: b.at.Began, Completed: time.Now()}
	b.completed.Store(b.at.Completed.UnixMilli())
	b.save()
	p.checkDefinitions()
	b.retries, b.retryAt = p.pending, time.Now().Add(retryEvery)
	took, r := time.Since(b.at.Began).Round(time.Second), &p.report
	b.opt.Log.Info("scrub complete", "took", took, "messages", r.Messages, "damaged", r.Damaged, "repaired", r.Repaired)
	for _, one := range r.Problems {
		b.opt.Log.Error("scrub: "+one.Reason, append(one.Attrs(), "messages", one.Messages)...)
	}
	if b.opt.Interval > 0 && took > b.opt.Interval {
		b.opt.Log.Warn("the scrub took longer than warren.scrub_interval: raise warren.scrub_cpu_percent")
	}
}

// save stores the position if it has changed. After a failure the next call tries again.
func (b *background) save() {
	b.savedAt = time.Now()
	if b.at == b.saved {
		return
	}
	data, err := json.Marshal(b.at)
	if err == nil {
		err = b.opt.Save(data)
	}
	if err != nil {
		b.opt.Log.Debug("progress of the scrub not saved", "error", err)
		return
	}
	b.saved = b.at
}

// A budget limits the share of time that background work takes, for this node's pass and for other nodes together. It
// counts the waits for the disk too, so it also limits the load on a slow disk.
type budget struct {
	share float64

	mu    sync.Mutex // guards until
	until time.Time  // when the work so far is paid for
}

const (
	pauseMin = 250 * time.Millisecond // shorter pauses are added up, because each wake-up costs CPU time too
	stepMin  = 10 * time.Microsecond  // least charge for a step: the work around it is not measured
	stepMax  = time.Second            // most: a step that takes longer was stalled, not busy
)

// spend waits until the budget has room, and calls f. The error is that of ctx.
func (b *budget) spend(ctx context.Context, f func()) error {
	b.mu.Lock()
	debt := time.Until(b.until)
	b.mu.Unlock()
	if debt >= pauseMin {
		pulse.Sleep(ctx.Done(), debt)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	begin := time.Now()
	f()
	b.charge(time.Since(begin))
	return nil
}

// charge counts work that has just ended.
func (b *budget) charge(took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); b.until.Before(now) {
		b.until = now
	}
	b.until = b.until.Add(time.Duration(float64(min(max(took, stepMin), stepMax)) / b.share))
}
