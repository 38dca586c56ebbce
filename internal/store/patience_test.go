package store_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// Messages that are settled quickly are never written. One that stays unsettled is written a moment later.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Patience = 8 * time.Millisecond
		r.open()
		q := r.queue(1)
		seq := uint64(0)
		publish := func() {
			seq++
			m := message(1, seq)
			q.Message(&m)
			q.Submit()
		}
		written := func() uint64 { return r.st.Stats().Messages }
		for range 100 {
			publish()
			time.Sleep(time.Millisecond)
			q.Settle(seq, seq)
			q.Submit()
		}
		r.events.durable(seq)
		if n := written(); n > 10 {
			t.Errorf("%d messages of %d were written, though all were settled after 1 ms", n, seq)
		}
		before, begin := written(), time.Now()
		publish()
		r.events.durable(seq)
		if n := written() - before; n != 1 {
			t.Errorf("%d messages were written, want the one that is not settled", n)
		}
		if took := time.Since(begin); took > 2*r.opt.Patience {
			t.Errorf("it was left alone for %v", took)
		}
		for range 100 { // nothing is settled any more
			publish()
		}
		begin = time.Now()
		publish()
		r.events.durable(seq)
		if took := time.Since(begin); took != 0 {
			t.Errorf("a message of a queue that only grows was left alone for %v", took)
		}
		r.close()
	})
}

// A consumer that acknowledges in rare, large batches looks fast for a moment. Only a few messages are held back in
// vain.
func TestPatienceInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Patience = 8 * time.Millisecond
		r.open()
		q := r.queue(1)
		late, seq := 0, uint64(0)
		for range 100 {
			for range 50 {
				seq++
				m := message(1, seq)
				q.Message(&m)
				q.Submit()
				begin := time.Now()
				r.events.durable(seq)
				if time.Since(begin) > 0 {
					late++
				}
				time.Sleep(time.Millisecond)
			}
			q.Settle(seq-49, seq)
			q.Submit()
		}
		if late == 0 || late > 10 {
			t.Errorf("%d messages of %d waited for an acknowledgement that did not come, want a few", late, seq)
		}
		r.close()
	})
}
