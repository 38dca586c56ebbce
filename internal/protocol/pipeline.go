package protocol

import "sync/atomic"

// A pipeline estimates whether a channel's publisher waits for its confirms. If it does not, the disk may take its time
// (warren.commit_delay). A publisher is assumed to wait when it has as many unconfirmed publishes as it allows itself.
//
// That number shows only while confirms are late. So now and then there is a trial, in which all publishes may wait,
// until the first of them is confirmed. A trial delays a publisher that waits for each confirm; trials therefore become
// rarer each time that they find one.
type pipeline struct {
	answered atomic.Uint64 // highest publish number up to which all have an answer; set with Out locked

	// owned by the reader
	trial  uint64 // number of the first publish of the last trial; 0: there was none
	depth  uint32 // most unconfirmed publishes in that trial
	next   uint32 // earliest time of the next trial, in Unix seconds
	pause  uint8  // seconds between the last two trials
	trying bool
}

const (
	trialGap      = 100 // least publishes from one trial to the next
	trialPauseMax = 128 // seconds
)

// mayWait is called for each publish, with its number and the time in Unix seconds.
func (p *pipeline) mayWait(number uint64, now uint32) bool {
	answered := p.answered.Load()
	unconfirmed := number - answered // including this one
	if p.trying && answered >= p.trial {
		p.trying = false
		if p.depth > 1 {
			p.pause = 0
		}
		p.pause = uint8(min(max(2*int(p.pause), 1), trialPauseMax))
		p.next = now + uint32(p.pause)
	}
	if !p.trying && number >= p.trial+trialGap && now >= p.next {
		p.trying, p.trial, p.depth = true, number, 0
	}
	if p.trying {
		p.depth = max(p.depth, uint32(unconfirmed))
		return true
	}
	return unconfirmed < uint64(p.depth)
}
