package queue_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/system"
)

// A keepRig has a queue with Settings.AtLeastOnce on a real store. The bodies of its messages are numbers.
type keepRig struct {
	*queuetest.Rig
	queuetest.NopSession
	cfg      Config
	settings Settings
	source   *Queue
	last     Delivery // of basic.get, without its message
	number   int      // of last

	letters  sync.Mutex      // guards the fields below
	fails    func(int) Cause // Causes: the dead letter arrives
	arrived  []int
	attempts int
	answer   func(ok bool) // Dropped.Arrived of the last dead letter with noAnswer
}

const (
	keepSize = 500        // bytes of a body
	noAnswer = Causes + 1 // a result of keepRig.fails
)

func withKeepRig(t *testing.T, cfg Config, change func(*Settings), f func(*keepRig)) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		cfg.Name, cfg.Durable = "q", true
		r := &keepRig{Rig: rig, cfg: cfg, settings: queuetest.DeadLetterSettings(0)}
		r.settings.AtLeastOnce = true
		if change != nil {
			change(&r.settings)
		}
		r.failWith(func(int) Cause { return NoExchange })
		r.open()
		f(r)
	})
}

func (r *keepRig) open() {
	open := func() Log { return r.Store.Queue(2) }
	st := Storage{Open: open, Recovered: true, OnDisk: true, Cache: &r.Cache}
	r.source = New(r.cfg, r.settings, r, DefaultInboxMax, st)
	r.Adopt(r.source)
	if r.cfg.Subscribed != nil {
		r.source.UseStream(r.Queue)
	}
	r.source.Start()
	synctest.Wait()
}

func (r *keepRig) failWith(f func(int) Cause) {
	r.letters.Lock()
	defer r.letters.Unlock()
	r.fails = f
}

func bodyNumber(m *amqp.Message) int {
	n, _ := strconv.Atoi(strings.TrimRight(string(m.AppendBody(nil)), "."))
	return n
}

func (r *keepRig) DeadLetter(_ *Queue, d *Dropped) {
	r.letters.Lock()
	defer r.letters.Unlock()
	n := bodyNumber(d.Message)
	r.attempts++
	cause := r.fails(n)
	if cause == noAnswer {
		r.answer = d.Arrived
		return
	}
	if cause == Causes {
		r.arrived = append(r.arrived, n)
	} else {
		d.Attempt.Cause = cause
	}
	d.Arrived(cause == Causes)
}

func (r *keepRig) Got(d Delivery, _ bool, _ int) { r.last, r.number = d, bodyNumber(d.Message) }

// send publishes the numbers from first to before end, to the stream if the queue is a subscription.
func (r *keepRig) send(first, end int, l queuetest.Message) {
	to := r.source
	if r.cfg.Subscribed != nil {
		to = r.Queue
	}
	for n := first; n < end; n++ {
		l.Body, l.Size = strconv.Itoa(n), keepSize
		m := l.Compose()
		to.Submit([]Event{Publish(m, r, uint64(n))})
		m.Release(1)
	}
	synctest.Wait()
}

// wait lets some seconds pass, and returns the dead letters that have arrived and the number of attempts meanwhile.
func (r *keepRig) wait(seconds int) (arrived []int, attempts int) {
	r.letters.Lock()
	r.attempts = 0
	r.letters.Unlock()
	time.Sleep(time.Duration(seconds) * time.Second)
	synctest.Wait()
	r.letters.Lock()
	defer r.letters.Unlock()
	return slices.Sorted(slices.Values(r.arrived)), r.attempts
}

// Whatever happens to a queue, a rejected message is never ready again, and its dead letter arrives once.
func TestWaitingDeadLettersAtRandom(t *testing.T) {
	Tiny(t)
	for name, kind := range map[string]struct {
		cfg       Config
		keep      time.Duration
		transient bool
	}{
		"classic":      {},
		"priorities":   {cfg: Config{MaxPriority: 2}},
		"keep-acked":   {keep: time.Hour},
		"subscription": {cfg: Config{Subscribed: &Subscribed{Stream: "s"}}},
		"transient":    {transient: true},
	} {
		for seed := range long.Rounds[uint64](3) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				withKeepRig(t, kind.cfg, func(set *Settings) { set.KeepAcked = kind.keep }, func(r *keepRig) {
					r.atRandom(rand.New(rand.NewPCG(seed, 0)), kind.transient)
				})
			})
		}
	}
}

// atRandom restarts the queue too, unless some messages are transient.
func (r *keepRig) atRandom(random *rand.Rand, transient bool) {
	ready, held := map[int]bool{}, map[int]Handle{}
	var acked, dead []int
	next := 0
	check := func(step int) {
		arrived, _ := r.wait(0)
		st, _ := r.source.Stats()
		waiting := len(dead) - len(arrived)
		if st.Ready != len(ready) || st.DeadLetters.Waiting != waiting ||
			r.cfg.Subscribed == nil && st.DeadLetters.Bytes != int64(waiting*keepSize) {
			r.T.Fatalf("step %d: %d ready and %+v, want %d and %d", step, st.Ready, st.DeadLetters, len(ready), waiting)
		}
	}
	for step := range 250 {
		switch op := random.IntN(100); {
		case op < 20:
			n := 1 + random.IntN(4)
			r.send(next, next+n, queuetest.Message{Persistent: !transient || op%2 == 0, Priority: uint8(op % 3)})
			r.wait(2) // a subscription may rest
			for range n {
				ready[next] = true
				next++
			}
		case op < 55 && len(ready) > 0:
			if got, err := r.source.Get(r, false); !got || !ready[r.number] {
				r.T.Fatalf("step %d: got message %d: %v, %v", step, r.number, got, err)
			}
			delete(ready, r.number)
			held[r.number] = r.last.Handle
		case op < 85 && len(held) > 0:
			n := slices.Sorted(maps.Keys(held))[random.IntN(len(held))]
			if op%4 == 0 {
				queuetest.Apply(r.source, Ack(held[n]))
				acked = append(acked, n)
			} else {
				queuetest.Apply(r.source, Reject(held[n], false))
				dead = append(dead, n)
			}
			delete(held, n)
		case op < 85:
		case op < 90:
			shift := random.IntN(100)
			r.failWith(func(n int) Cause { return Cause((n + shift) % (Causes + 1)) })
			r.wait(random.IntN(40))
		case op < 92:
			r.source.Purge()
			clear(ready)
		case op < 95 && r.settings.KeepAcked > 0:
			r.source.Rewind(r.T.Context(), Target{}, false)
			for _, n := range acked {
				ready[n] = true
			}
			acked = nil
		case !transient:
			r.Restart()
			r.open()
			for n := range held {
				ready[n] = true
			}
			clear(held)
		}
		check(step)
	}
	r.failWith(func(int) Cause { return Causes })
	slices.Sort(dead)
	if arrived, _ := r.wait(2 * ResendPauseMax / 1000); !slices.Equal(arrived, dead) {
		r.T.Errorf("the letters %v have arrived, want %v", arrived, dead)
	}
	check(-1)
}

// Waiting dead letters leave memory, even transient ones. Those that are stuck cost little, and block no others.
func TestManyWaitingDeadLetters(t *testing.T) {
	const many = 3 * ResendBatchMax
	withKeepRig(t, Config{}, func(set *Settings) { set.TTL = 0 }, func(r *keepRig) {
		r.send(0, many, queuetest.Message{})
		r.wait(2 * ResendPauseMax / 1000)
		if used := r.Cache.Used(); used > many*keepSize/10 {
			t.Errorf("%d bytes are in memory", used)
		}
		if _, attempts := r.wait(ResendPauseMax / 1000); attempts > ResendBatchMin+ResendBatchMax {
			t.Errorf("%d attempts in one round", attempts)
		}
		r.failWith(func(int) Cause { return NoRoute })
		r.wait(2 * ResendPauseMax / 1000)
		r.Want("without a route", r.source.StatsSnapshot().DeadLetters.ByCause[NoRoute], fmt.Sprint(many))
		r.failWith(func(n int) Cause {
			if n == many-1 {
				return Causes
			}
			return NoRoute
		})
		arrived, _ := r.wait(10)
		r.Want("behind stuck letters", arrived, fmt.Sprint([]int{many - 1}))
		r.failWith(func(int) Cause { return Causes })
		arrived, _ = r.wait(3)
		r.Want("in the end", len(arrived), fmt.Sprint(many))
	})
}

// A policy of higher priority takes the dead-letter exchange away for a while.
func TestWaitingDeadLettersOutlastTheirPolicy(t *testing.T) {
	withKeepRig(t, Config{}, func(*Settings) {}, func(r *keepRig) {
		r.send(0, 3, queuetest.Message{Persistent: true, Expiration: "0"})
		r.wait(1)
		r.source.Set(NoSettings())
		_, attempts := r.wait(100)
		r.Want("attempts and letters", []int{attempts, r.source.StatsSnapshot().DeadLetters.Waiting}, "[0 3]")
		r.failWith(func(int) Cause { return Causes })
		r.source.Set(r.settings)
		arrived, _ := r.wait(100)
		r.Want("with the policy again", arrived, "[0 1 2]")
	})
}

func TestWaitingDeadLettersCountForLimits(t *testing.T) {
	for _, tt := range []struct {
		name          string
		overflow      Overflow
		length, bytes int64
		want          string // waiting dead letters, ready messages and refusals
	}{
		{"length", RejectPublish, 3, -1, "[2 1 3]"},
		{"bytes", RejectPublish, -1, 3 * keepSize, "[2 1 3]"},
		{"drop-head", DropHead, 3, -1, "[3 3 0]"},
		{"reject-publish-dlx", RejectPublishDLX, 3, -1, "[3 3 1]"},
	} {
		limit := func(set *Settings) { set.Overflow, set.MaxLength, set.MaxBytes = tt.overflow, tt.length, tt.bytes }
		withKeepRig(t, Config{}, limit, func(r *keepRig) {
			r.send(0, 2, queuetest.Message{Persistent: true, Expiration: "0"})
			r.send(2, 6, queuetest.Message{Persistent: true})
			r.wait(1)
			r.Restart()
			r.open()
			st := r.source.StatsSnapshot()
			r.Want(tt.name, []int{st.DeadLetters.Waiting, st.Ready, len(r.Nacks)}, tt.want)
		})
	}
}

// Two queues that dead-letter to each other cannot block each other with their waiting dead letters.
func TestReturningDeadLetterPassesWaitingDeadLetters(t *testing.T) {
	limit := func(set *Settings) { set.Overflow, set.MaxLength = RejectPublish, 1 }
	withKeepRig(t, Config{}, limit, func(r *keepRig) {
		r.send(0, 1, queuetest.Message{Expiration: "0"})
		for ready, died := range []string{"other", "q"} {
			deaths := amqp.Table{{Name: "x-death", Value: amqp.Array{amqp.Table{{Name: "queue", Value: died}}}}}
			m := amqp.Compose("", "q", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: deaths}, nil)
			queuetest.Apply(r.source, PublishDeadLetter(m, nil))
			m.Release(1)
			r.Want("ready after a letter from "+died, r.source.StatsSnapshot().Ready, fmt.Sprint(ready))
		}
	})
}

// The message of a given-up transaction is confirmed when the queue has stored it as a waiting dead letter.
func TestUndecidedDeadLetterWaits(t *testing.T) {
	withKeepRig(t, Config{}, nil, func(r *keepRig) {
		m := queuetest.Message{Body: "7", Persistent: true}.Compose()
		system.Abandon(m)
		queuetest.Apply(r.source, system.PublishRecord(m, r.source, mover{r.Rig}, 0))
		m.Release(1)
		r.wait(1)
		r.Want("confirms", len(r.Acks), "1")
		r.Restart()
		r.open()
		r.failWith(func(int) Cause { return Causes })
		arrived, _ := r.wait(2)
		r.Want("letters and ready messages", []any{arrived, r.source.StatsSnapshot().Ready}, "[[7] 0]")
	})
}

// A dead letter whose destination does not answer remains a dead letter too, although no attempt has failed.
func TestDeadLetterInFlightSurvivesRestart(t *testing.T) {
	for _, subscribed := range []*Subscribed{nil, {Stream: "s"}} {
		withKeepRig(t, Config{Subscribed: subscribed}, nil, func(r *keepRig) {
			r.failWith(func(int) Cause { return noAnswer })
			r.send(0, 1, queuetest.Message{Persistent: true})
			r.source.Get(r, false)
			queuetest.Apply(r.source, Reject(r.last.Handle, false))
			r.wait(1)
			r.Restart()
			r.open()
			r.failWith(func(int) Cause { return Causes })
			arrived, _ := r.wait(2)
			r.Want("letters and ready messages", []any{len(arrived), r.source.StatsSnapshot().Ready}, "[1 0]")
		})
	}
}

// A subscription stores its progress only now and then. Hold stores the progress that a late dead letter has made.
func TestHoldStoresProgressOfDeadLetters(t *testing.T) {
	cfg := Config{Subscribed: &Subscribed{Stream: "s"}}
	withKeepRig(t, cfg, func(set *Settings) { set.MaxLength, set.AtLeastOnce = 0, false }, func(r *keepRig) {
		r.failWith(func(int) Cause { return noAnswer })
		r.send(0, 1, queuetest.Message{})
		r.wait(3)
		go r.source.Hold() // ends when the dead letter has arrived
		synctest.Wait()
		r.answer(true)
		time.Sleep(10 * time.Millisecond) // for the commit of the log
		synctest.Wait()
		if stored := r.source.StatsSnapshot().Subscription.Stored; stored != 1 {
			t.Errorf("the stored offset is %d, want 1", stored)
		}
	})
}
