package queue_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A pickSim runs random steps on one queue of a single node, and compares every delivery and all counts with a model.
// The seed also chooses the queue: ordinary, with retained messages, or a subscription; with priorities, order by key,
// retries, a changelog, expiry or a length limit. Reads take time, so steps happen while they are in flight.
type pickSim struct {
	queuetest.NopOwner
	t   *testing.T
	rnd *rand.Rand

	disk      *storetest.Disk
	store     *store.Store
	cache     Cache
	cfg       Config
	set       Settings
	changelog bool
	expiring  bool // some messages have an expiration
	stream, q *Queue

	messages     []pickMessage // by number
	clients      []*pickClient
	letters      []func(ok bool) // dead letters in flight
	reservations []pickDelivery
	story        []string
	racing       bool // the deliveries at hand may be from before the last step, which had to read the stream first

	mu      sync.Mutex // guards the fields below
	delays  *rand.Rand
	arrived []pickDelivery
	dying   []func(ok bool)
	dropped []int // numbers of the messages among them that were ready
}

type pickMessage struct {
	colour, key, priority int
	place                 pickPlace
	holder                *pickClient
	delivered             bool
}

type pickPlace uint8

const (
	isReady pickPlace = iota
	isOut
	isRetrying // or ready again
	isDying
	isKept
	isGone
)

type pickDelivery struct {
	to          *pickClient
	number      int
	handle      Handle
	redelivered bool
	noAck, got  bool
}

// A pickClient is a session with one consumer.
type pickClient struct {
	queuetest.NopSession
	Consumer
	sim       *pickSim
	colours   []int // that it selects; nil: all
	unacked   []pickDelivery
	cancelled bool
}

func (c *pickClient) Room(*Consumer) int     { return 4096 }
func (c *pickClient) Acquire(*Consumer) bool { return true }

func (c *pickClient) Deliver(_ *Consumer, batch []Delivery) {
	for _, d := range batch {
		c.receive(d, c.NoAck, false)
	}
}

func (c *pickClient) Got(d Delivery, noAck bool, _ int) { c.receive(d, noAck, true) }

func (c *pickClient) receive(d Delivery, noAck, got bool) {
	n, _ := strconv.Atoi(string(d.Message.Body))
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	c.sim.arrived = append(c.sim.arrived, pickDelivery{c, n, d.Handle, d.Redelivered, noAck, got})
}

func (c *pickClient) selects(m *pickMessage) bool {
	return c.colours == nil || slices.Contains(c.colours, m.colour)
}

func (s *pickSim) DeadLetter(_ *Queue, d *Dropped) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Arrived != nil {
		s.dying = append(s.dying, d.Arrived)
	}
	if n, _ := strconv.Atoi(string(d.Message.Body)); d.Reason != Rejected {
		s.dropped = append(s.dropped, n)
	}
}

func (s *pickSim) Lost(_ *Queue, n int, _ bool)   { s.fail("%d messages are lost", n) }
func (s *pickSim) Skipped(*Queue, uint64, uint64) { s.t.Error("messages are skipped") }
func (s *pickSim) Reused(*Queue, uint64)          { s.t.Error("offsets are reused") }
func (*pickSim) IsPartition(string) bool          { return false }
func (*pickSim) PartitionIndex(_, _ string) int   { return -1 }
func (*pickSim) Subscriptions(*Queue) []*Queue    { return nil }

// pickLog delays the results of reads.
type pickLog struct {
	*store.Queue
	sim *pickSim
}

func (l pickLog) later(done func([]store.Message, error)) func([]store.Message, error) {
	l.sim.mu.Lock()
	defer l.sim.mu.Unlock()
	wait := time.Duration(1 + l.sim.delays.IntN(2)*l.sim.delays.IntN(int(5*time.Millisecond)))
	return func(list []store.Message, err error) { time.AfterFunc(wait, func() { done(list, err) }) }
}

func (l pickLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.Queue.Read(from, to, maxBytes, l.later(done))
}

func (l pickLog) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	l.Queue.ReadEach(seqs, maxBytes, l.later(done))
}

func (s *pickSim) open(id uint64, cfg Config, set Settings) *Queue {
	open := func() Log { return pickLog{s.store.Queue(id), s} }
	var engine EngineFactory
	if cfg.Type == Stream {
		engine = stream.Engine(s)
	}
	st := Storage{Open: open, Recovered: true, OnDisk: true, Cache: &s.cache}
	q := NewWithEngine(engine, cfg, set, s, DefaultInboxMax, st)
	q.Start()
	return q
}

func (s *pickSim) start() {
	var err error
	s.store, _, err = store.Open(s.disk, "d", store.Options{
		SegmentSize: 1 << 20, NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) },
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.q = s.open(1, s.cfg, s.set)
	if s.cfg.Subscribed != nil {
		s.stream = s.open(2, queuetest.StreamConfig, NoSettings())
		s.q.UseStream(s.stream)
	}
	s.rest()
}

func (s *pickSim) stop() {
	for len(s.clients) > 0 {
		s.leave(s.clients[0])
	}
	s.endReservations()
	s.rest()
	s.deliverResults()
	s.q.Halt()
	s.q.Stop()
	if s.stream != nil {
		s.stream.Halt()
		s.stream.Stop()
	}
	if err := s.store.Close(); err != nil {
		s.t.Error(err)
	}
	time.Sleep(time.Second)
}

func (s *pickSim) fail(format string, args ...any) {
	s.t.Helper()
	if s.t.Failed() {
		return
	}
	s.t.Errorf("%s\n%+v, subscribed %v, priorities %d, changelog %v, after %q", fmt.Sprintf(format, args...),
		s.set, s.cfg.Subscribed != nil, s.cfg.MaxPriority, s.changelog, s.story[max(0, len(s.story)-12):])
}

// settled is the place of a message that was acknowledged, or has left the queue otherwise.
func (s *pickSim) settled(acked bool) pickPlace {
	if s.cfg.Subscribed != nil || acked && s.set.KeepAcked > 0 {
		return isKept
	}
	return isGone
}

// level returns the effective priority of a message.
func (s *pickSim) level(m *pickMessage) int { return min(m.priority, int(s.cfg.MaxPriority)) }

// before reports whether message a has to be delivered before b, if a consumer selects both.
func (s *pickSim) before(a, b int) bool {
	x, y := s.level(&s.messages[a]), s.level(&s.messages[b])
	return x > y || x == y && a < b
}

// barrier returns a message that keeps message n from c because of its key; -1 if there is none.
func (s *pickSim) barrier(n int, c *pickClient) int {
	m := &s.messages[n]
	if s.set.Group.InFlight == 0 || m.key == 0 {
		return -1
	}
	for i := range s.messages {
		o := &s.messages[i]
		switch {
		case i == n || o.key != m.key:
		case o.place == isOut && (o.holder != c || s.set.Group.InFlight == 1),
			(o.place == isReady || o.place == isRetrying) && i < n && s.level(o) == s.level(m):
			return i
		}
	}
	return -1
}

// check applies the deliveries that have arrived to the model.
func (s *pickSim) check() {
	synctest.Wait()
	s.mu.Lock()
	arrived, dropped := s.arrived, s.dropped
	s.letters = append(s.letters, s.dying...)
	s.arrived, s.dying, s.dropped = nil, nil, nil
	s.mu.Unlock()
	for _, n := range dropped {
		if place := s.messages[n].place; place != isReady && place != isRetrying {
			s.fail("message %d was dropped from place %d", n, place)
		}
		s.messages[n].place = isDying
	}
	for _, d := range arrived {
		m := &s.messages[d.number]
		switch {
		case m.place != isReady && m.place != isRetrying:
			s.fail("message %d was delivered from place %d", d.number, m.place)
		case !d.got && !d.to.selects(m):
			s.fail("message %d was not selected", d.number)
		case m.delivered && !d.redelivered:
			s.fail("message %d is not marked as redelivered", d.number)
		}
		m.delivered, m.place, m.holder = true, isOut, d.to
		if d.noAck {
			m.place = s.settled(true)
		} else {
			d.to.unacked = append(d.to.unacked, d)
		}
	}
	// The model learns of an expiry by its dead letter, which may wait for a read.
	if s.racing || s.expiring && s.set.ExpireAnywhere && DeferredDrops(s.q) > 0 {
		arrived, s.racing = nil, false
	}
	// Each consumer gets its deliveries in one batch, so their order is checked only when all have arrived.
	for _, d := range arrived {
		if n := s.barrier(d.number, d.to); n >= 0 && (!d.noAck || s.messages[n].place != isOut) {
			s.fail("message %d has passed %d of its key", d.number, n)
		}
		for i := range s.messages {
			o := &s.messages[i]
			if s.set.Group.InFlight == 0 && o.place == isReady && (d.got || d.to.selects(o)) && s.before(i, d.number) {
				s.fail("message %d has passed %d", d.number, i)
				break
			}
		}
	}
}

func (s *pickSim) count(slots ...pickPlace) (n int) {
	for i := range s.messages {
		if slices.Contains(slots, s.messages[i].place) {
			n++
		}
	}
	return n
}

// rest waits until the queue has done all it can, and checks that nothing is stuck and that the counts are right.
func (s *pickSim) rest() {
	time.Sleep(10 * time.Second)
	s.check()
	st, _ := s.q.Stats()
	for i := range s.messages {
		if m := &s.messages[i]; m.place == isRetrying && st.Waiting == 0 { // else there is no room for them yet
			m.place = isReady
		}
	}
	for _, c := range s.clients {
		held := len(slices.DeleteFunc(slices.Clone(c.unacked), func(d pickDelivery) bool { return d.got }))
		for i := range s.messages {
			m := &s.messages[i]
			if !c.cancelled && held < c.Prefetch && m.place == isReady && c.selects(m) && !s.barred(i) {
				s.fail("message %d is stuck", i)
				break
			}
		}
	}
	ready, out := s.count(isReady, isRetrying)-st.Waiting, s.count(isOut)+st.Waiting
	if st.Ready != ready || st.Unacked != out {
		s.fail("%d ready and %d unacknowledged, want %d and %d", st.Ready, st.Unacked, ready, out)
	}
	if s.set.MaxLength >= 0 && int64(st.Ready) > s.set.MaxLength {
		s.fail("%d ready, which is over the limit", st.Ready)
	}
	if want := s.count(isKept); s.set.KeepAcked > 0 && st.Kept != want {
		s.fail("%d kept, want %d", st.Kept, want)
	}
}

// barred reports whether its key may keep the ready message n from a consumer with room.
func (s *pickSim) barred(n int) bool {
	for i := range s.messages {
		if o := &s.messages[i]; s.set.Group.InFlight > 0 && o.key != 0 && o.key == s.messages[n].key &&
			(o.place == isOut || o.place == isRetrying || o.place == isReady && s.before(i, n)) {
			return true
		}
	}
	return false
}

func (s *pickSim) publish() {
	var events []Event
	for range 1 + s.rnd.IntN(30) {
		n := len(s.messages)
		m := pickMessage{colour: s.rnd.IntN(4), key: s.rnd.IntN(12)}
		m.priority = s.rnd.IntN(4)
		p := amqp.Properties{Flags: amqp.FlagHeaders | amqp.FlagDeliveryMode | amqp.FlagPriority, DeliveryMode: 2}
		p.Priority, p.Headers = uint8(m.priority), amqp.Table{{Name: "colour", Value: int64(m.colour)}}
		if s.set.KeepAcked > 0 && s.rnd.IntN(2) == 0 {
			p.DeliveryMode = 1
		}
		if s.expiring && s.rnd.IntN(2) == 0 {
			p.Flags, p.Expiration = p.Flags|amqp.FlagExpiration, strconv.Itoa(1<<s.rnd.IntN(16))
		}
		if m.key != 0 {
			p.Headers = p.Headers.With("key", int64(m.key))
		}
		if s.changelog {
			p.Headers = p.Headers.With("x-producer-id", "p").With("x-producer-sequence", int64(n))
		}
		msg := amqp.Compose("", "q", &p, strconv.AppendInt(nil, int64(n), 10))
		defer msg.Release(1)
		if s.changelog {
			msg.SetUser(amqp.NewUserID("ann"))
		}
		events = append(events, Publish(msg, nil, 0))
		s.messages = append(s.messages, m)
		if s.cfg.MaxPriority > 0 || s.rnd.IntN(8) == 0 { // a batch with priorities has no order that the model knows
			s.target().Submit(events)
			events = nil
			s.check()
		}
	}
	s.target().Submit(events)
}

func (s *pickSim) target() *Queue {
	if s.stream != nil {
		return s.stream
	}
	return s.q
}

func (s *pickSim) consume() {
	c := &pickClient{sim: s}
	c.Session, c.Prefetch, c.NoAck = c, 1+s.rnd.IntN(20), s.rnd.IntN(8) == 0
	c.Priority = int32(s.rnd.IntN(2))
	if s.rnd.IntN(5) > 0 {
		c.colours = []int{s.rnd.IntN(5), s.rnd.IntN(5)}
		text := fmt.Sprintf("colour = %d OR colour = %d", c.colours[0], c.colours[1])
		if c.colours[0] == 0 { // a costly one, which has to wait for later batches
			text = strings.Repeat("x = 1 OR ", 150) + text
		}
		c.Args = c.Args.With(SelectorArgument, text)
	}
	if err := s.q.Consume(&c.Consumer, func() {}); err != nil {
		s.t.Fatal(err)
	}
	s.clients = append(s.clients, c)
}

func (s *pickSim) requeued(d pickDelivery) {
	s.messages[d.number].place = isReady
	if s.set.Retry.Failed {
		s.messages[d.number].place = isRetrying
	}
}

func (s *pickSim) leave(c *pickClient) {
	s.q.Cancel(&c.Consumer)
	s.check()
	for _, d := range c.unacked {
		s.requeued(d)
	}
	s.clients = slices.DeleteFunc(s.clients, func(o *pickClient) bool { return o == c })
	s.q.Leave(c)
	s.check()
}

func (s *pickSim) settle(c *pickClient) {
	var events []Event
	c.unacked = slices.DeleteFunc(c.unacked, func(d pickDelivery) bool {
		switch m, how := &s.messages[d.number], s.rnd.IntN(16); {
		case how < 10:
			events, m.place = append(events, Ack(d.handle)), s.settled(true)
		case how == 10:
			events, m.place = append(events, Reject(d.handle, false)), isDying
		case how < 13:
			events = append(events, Reject(d.handle, true))
			s.requeued(d)
		default:
			return false
		}
		return true
	})
	s.q.Submit(events)
}

// deliverResults lets all dead letters arrive.
func (s *pickSim) deliverResults() {
	for DeferredDrops(s.q) > 0 {
		time.Sleep(time.Millisecond)
	}
	s.check()
	for _, arrived := range s.letters {
		arrived(true)
	}
	s.letters = nil
	for i := range s.messages {
		if m := &s.messages[i]; m.place == isDying {
			m.place = s.settled(false)
		}
	}
	s.check()
}

func (s *pickSim) rewind() {
	if s.stream != nil && slices.ContainsFunc(s.clients, func(c *pickClient) bool { return c.NoAck }) {
		s.rest() // or it may settle more while the stream is searched
	}
	var kept []int
	for i := range s.messages {
		if s.messages[i].place == isKept {
			kept = append(kept, i)
		}
	}
	if len(kept) == 0 {
		return
	}
	i := s.rnd.IntN(len(kept))
	to := Target{Offset: int64(i)}
	switch {
	case s.cfg.Subscribed != nil:
		to.Offset = int64(kept[i])
	case s.rnd.IntN(2) == 0:
		to.Offset = int64(i - len(kept))
	}
	dry := s.rnd.IntN(4) == 0
	s.story = append(s.story, fmt.Sprint("to ", kept[i], dry))
	for _, n := range kept[i:] {
		if !dry {
			s.messages[n].place = isReady
		}
	}
	s.racing = s.stream != nil
	r, err := s.q.Rewind(context.Background(), to, dry)
	if err != nil || r.Messages != len(kept)-i {
		s.fail("the rewind has %d messages and the error %v, want %d", r.Messages, err, len(kept)-i)
	}
}

// reserve begins to move some messages from the middle of the queue.
func (s *pickSim) reserve() {
	_, last, _, _ := s.q.At(0)
	from := Place{Level: uint8(s.rnd.IntN(int(s.cfg.MaxPriority) + 1)), Seq: s.rnd.Uint64N(last + 1)}
	list, _ := s.q.Browse(from, last, 1+s.rnd.IntN(5), 1<<20)
	defer ReleaseFound(list)
	s.check()
	reservations, _ := s.q.Reserve(list)
	for i, l := range reservations {
		n, _ := strconv.Atoi(string(list[i].Message.Body))
		if m := &s.messages[n]; l.Handle != (Handle{}) {
			if m.place != isReady && m.place != isRetrying {
				s.fail("message %d was reserved from place %d", n, m.place)
			}
			m.place, m.holder = isOut, nil
			s.reservations = append(s.reservations, pickDelivery{number: n, handle: l.Handle})
		}
	}
}

func (s *pickSim) endReservations() {
	var events []Event
	for _, l := range s.reservations {
		if m := &s.messages[l.number]; s.rnd.IntN(2) == 0 {
			events, m.place = append(events, Moved(l.handle)), s.settled(false)
		} else {
			events, m.place = append(events, Kept(l.handle)), isReady
		}
	}
	s.reservations = nil
	s.q.Submit(events)
}

// regroup switches order by key, as a policy does.
func (s *pickSim) regroup() {
	s.set.Group = Grouping{}
	if n := s.rnd.IntN(4); n < 2 {
		s.set.Group = Grouping{Header: "key", InFlight: 1 + 2*n}
	}
	if s.q != nil {
		s.q.Set(s.set)
	}
}

// reprioritize changes x-max-priority, while reads may be in flight.
func (s *pickSim) reprioritize() {
	s.cfg.MaxPriority = uint8(s.rnd.IntN(2) * s.rnd.IntN(4))
	s.q.Reconfigure(s.cfg, s.set)
	s.racing = true
}

func (s *pickSim) purge() {
	s.rest() // a subscription may not have seen the last messages
	for i := range s.messages {
		if m := &s.messages[i]; m.place == isReady || m.place == isRetrying {
			m.place = s.settled(false)
		}
	}
	if _, err := s.q.Purge(); err != nil {
		s.t.Fatal(err)
	}
}

// step takes a random step, and returns its name.
func (s *pickSim) step() string {
	var c *pickClient
	if len(s.clients) > 0 {
		c = s.clients[s.rnd.IntN(len(s.clients))]
	}
	switch n := s.rnd.IntN(100); {
	case n < 15:
		s.publish()
		return "publish"
	case n < 25 && len(s.clients) < 5:
		s.consume()
		return "consume"
	case n < 60 && c != nil:
		s.settle(c)
		return "settle"
	case n < 64 && c != nil:
		s.leave(c)
		return "leave"
	case n < 66 && c != nil:
		s.q.Cancel(&c.Consumer)
		c.cancelled = true
		return "cancel"
	case n < 70 && c != nil:
		s.q.Get(c, s.rnd.IntN(2) == 0)
		return "get"
	case n < 75:
		s.rewind()
		return "rewind"
	case n < 78:
		s.deliverResults()
		return "deliverResults"
	case n < 83:
		s.rest()
		return "rest"
	case n == 83 && s.rnd.IntN(3) == 0:
		s.purge()
		return "purge"
	case n == 84:
		s.stop()
		s.start()
		return "restart"
	case n == 85 || n == 86:
		s.reserve()
		return "reserve"
	case n == 87 || n == 88:
		s.endReservations()
		return "end reservations"
	case n == 89 && !s.set.Retry.Failed: // the keys of messages that wait for a retry would be unknown
		s.regroup()
		return "regroup"
	case n >= 97 && s.cfg.Subscribed == nil:
		s.reprioritize()
		return "reprioritize"
	}
	time.Sleep(time.Duration(s.rnd.IntN(int(3 * time.Millisecond))))
	return "wait"
}

func newPickSim(t *testing.T, seed uint64) *pickSim {
	s := &pickSim{
		t: t, rnd: rand.New(rand.NewPCG(seed, 1)), delays: rand.New(rand.NewPCG(seed, 2)), disk: storetest.New(seed),
		cfg: Config{VHost: "/", Name: "q", Durable: true}, set: NoSettings(),
	}
	s.cache.Limit = []int64{1, 64 << 20}[s.rnd.IntN(2)]
	s.set.DeadLetter = true
	switch seed % 3 {
	case 1:
		s.set.KeepAcked = 1000 * time.Hour
	case 2:
		s.cfg.Subscribed = &Subscribed{Stream: "s"}
	}
	if s.cfg.Subscribed == nil {
		s.cfg.MaxPriority, s.changelog = uint8(s.rnd.IntN(2)*s.rnd.IntN(3)), s.rnd.IntN(4) == 0
	} else if s.rnd.IntN(3) == 0 {
		s.set.MaxBytes = 1 << 40
	}
	s.regroup()
	s.expiring = s.rnd.IntN(3) == 0
	if s.cfg.Subscribed == nil {
		s.set.ExpireAnywhere = s.rnd.IntN(2) == 0
	}
	if s.rnd.IntN(4) == 0 {
		s.set.MaxLength = int64(5 + s.rnd.IntN(100))
	}
	if s.rnd.IntN(3) == 0 {
		s.set.Retry = Retry{Failed: true, First: time.Millisecond, Longest: 10 * time.Millisecond}
	}
	if s.rnd.IntN(3) == 0 {
		s.set.DeliveryLimit = 1 << 20
	}
	return s
}

func TestSelectionSim(t *testing.T) {
	Tiny(t)
	defer func(was int32) { *BatchSteps = was }(*BatchSteps)
	*BatchSteps = 1000
	first, end := 0, long.Rounds(*OrderSeeds)
	if *OrderSeed >= 0 {
		first, end = *OrderSeed, *OrderSeed+1
	}
	for seed := first; seed < end; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newPickSim(t, uint64(seed))
				s.start()
				for range 200 {
					s.story = append(s.story, s.step())
					if !t.Failed() {
						s.check()
					}
					if t.Failed() {
						break
					}
				}
				s.stop()
			})
		})
	}
}

func (s *pickSim) Options() *OwnerOptions { return &OwnerOptions{Reused: s.Reused} }
