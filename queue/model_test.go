package queue

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue/internal/timewheel"
	"github.com/warrenmq/warren/queue/record"
)

// TestModel applies random operations to a queue and to a naive model, and compares them. FuzzModel does the same with
// operations from the fuzzer. The properties: no message is lost or duplicated; messages are delivered in order of
// priority and arrival; a consumer with capacity never waits while messages are ready; limits hold and drop no more
// than they must; exactly the due messages expire; counts and bytes add up; every publish is answered once; and no
// message's memory is held after the queue is gone.
func TestModel(t *testing.T) { testModel(t, false) }

// The same with the queue led by another node.
func TestModelFromElsewhere(t *testing.T) { testModel(t, true) }

func testModel(t *testing.T, away bool) {
	tiny(t)
	seeds := 60
	if testing.Short() {
		seeds = 10
	}
	if away {
		seeds /= 4 // each takes longer
	}
	for seed := range seeds {
		ops := make([]byte, 1200)
		r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)})
		r.Read(ops)
		if !runModel(t, ops, away) {
			t.Fatalf("seed %d", seed)
		}
	}
}

func FuzzModel(f *testing.F) {
	tiny(f)
	for seed := range 8 {
		ops := make([]byte, 150)
		rand.NewChaCha8([32]byte{byte(seed), 1}).Read(ops)
		f.Add(ops)
	}
	f.Fuzz(func(t *testing.T, ops []byte) { runModel(t, ops, false) })
}

func runModel(t *testing.T, ops []byte, away bool) bool {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, ops, away)
		for len(m.ops) > 0 && !t.Failed() {
			m.step()
		}
		if !t.Failed() {
			m.end()
		}
	})
	return !t.Failed()
}

// A model is the expected behaviour of a queue.
type model struct {
	t      *testing.T
	ops    []byte // to come
	op     string // at hand
	q      *Queue
	served *Queue   // q, or the queue that leads it on another node
	log    *fakeLog // nil if the queue has none

	set       Settings
	messages  []*modelMessage // by number
	ready     []*modelMessage // in no order
	unacked   []*modelMessage // in order of delivery
	later     []*modelMessage // in no order; to be delivered again
	sessions  [3]modelSession
	consumers []*Consumer // in order of registration
	confirmed map[uint64]bool
	resorted  bool // the priorities have changed, so the count of persistent messages is an estimate

	mu sync.Mutex // held when a queue calls: there may be two, each with its runner

	// of the operation at hand
	nth      int             // its number
	strict   bool            // a single event, so that the order of all it causes is known
	received []*modelMessage // delivered
	dropped  int             // for the length limit
	expired  int

	kept memories
}

type modelMessage struct {
	n          int // number and order of arrival
	priority   uint8
	size       int
	expires    int64
	persistent bool
	deliveries int
	failures   uint32
	notes      [2]any // the values of the annotations x-0 and x-1
	redeliver  bool
	again      int64 // when it will be ready again
	back       int   // the operation in which it was
	where      where
	refused    bool // by an overflowing queue
	handle     Handle
	reserved   bool // to be moved elsewhere, or not
	session    *modelSession
	consumer   *Consumer
}

type where uint8

const (
	waiting where = iota // ready
	out                  // delivered, not acknowledged
	dying                // to be dead-lettered, for another reason than time or length
	putOff               // to be delivered again, and not yet
	gone
)

type modelSession struct {
	m               *model
	full            bool
	limit           int
	placed          int  // of the shared prefetch
	noRoom, noPlace bool // a consumer waits for it
}

func newModel(t *testing.T, ops []byte, away bool) *model {
	m := &model{t: t, ops: ops, confirmed: map[uint64]bool{}}
	for i := range m.sessions {
		m.sessions[i].m = m
	}
	cfg := Config{VHost: "/", Name: "q"}
	if m.pick(3) == 0 {
		cfg.MaxPriority = uint8(1 + m.pick(9))
	}
	cfg.SingleActive = m.pick(4) == 0
	cfg.Type = [...]Type{Quorum, Classic, Classic, Classic}[m.pick(4)]
	m.set = m.settings()
	var st Storage
	if m.pick(2) == 0 {
		cfg.Durable = m.pick(3) > 0
		m.log = newFakeLog(t)
		m.log.Eager = true
		st = m.log.storage()
		st.Cache.Limit = 1000 * int64(m.pick(10))
	}
	m.q = New(cfg, m.set, m, 1<<20, st)
	m.served = m.q
	if away {
		m.q = NewProxy(cfg, m.set, m, 1<<20)
		m.q.Follow(connect(t, m.q, m.served).Ends[0])
	}
	return m
}

// pick takes a number below n from the operations.
func (m *model) pick(n int) int {
	if len(m.ops) == 0 {
		return 0
	}
	b := m.ops[0]
	m.ops = m.ops[1:]
	return int(b) % n
}

func (m *model) settings() Settings {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	if m.pick(2) == 0 {
		set.MaxLength = int64(m.pick(12))
	}
	set.Overflow = Overflow(m.pick(5)/2) % 3
	if m.pick(3) == 0 {
		set.TTL = time.Duration(m.pick(20)) * time.Millisecond
	}
	if m.pick(3) == 0 {
		set.DeliveryLimit = int64(m.pick(3))
	}
	set.ExpireAnywhere = m.pick(3) == 0
	if m.pick(3) == 0 {
		set.Retry = Retry{
			Failed:   m.pick(3) > 0,
			Returned: m.pick(3) > 0,
			First:    time.Duration(m.pick(8)) * time.Millisecond,
			Longest:  time.Duration(m.pick(20)) * time.Millisecond,
			Factor:   int64(m.pick(3)),
		}
	}
	return set
}

func now() int64 { return time.Now().UnixMilli() }

// before reports whether a is delivered before b.
func (m *model) before(a, b *modelMessage) bool {
	pa, pb := min(a.priority, m.q.Config().MaxPriority), min(b.priority, m.q.Config().MaxPriority)
	return pa > pb || pa == pb && a.n < b.n
}

func (m *model) sorted(list []*modelMessage) []*modelMessage {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b *modelMessage) int {
		if m.before(a, b) {
			return -1
		}
		return 1
	})
	return list
}

func (m *model) errorf(format string, args ...any) {
	m.t.Helper()
	m.t.Errorf("%s: "+format, append([]any{m.op}, args...)...)
}

func (m *model) step() {
	m.nth++
	m.strict, m.received, m.dropped, m.expired = true, nil, 0, 0
	full := m.fullness()
	switch k := m.pick(32); {
	case k < 8:
		m.op = "publish"
		room := m.set.Overflow == DropHead || m.set.MaxLength < 0 || int64(len(m.ready)) < m.set.MaxLength
		msg, ev := m.publish()
		m.submit(ev)
		if msg.refused == room {
			m.errorf("message %d refused: %v, with %d ready", msg.n, msg.refused, full)
		}
	case k < 10:
		m.op, m.strict = "batch", false
		var evs []Event
		for range 1 + m.pick(8) {
			switch m.pick(3) {
			case 0:
				_, ev := m.publish()
				evs = append(evs, ev)
			default:
				if ev, ok := m.settle(Verdict(m.pick(4))); ok {
					evs = append(evs, ev)
				}
			}
		}
		m.submit(evs...)
	case k < 14:
		m.op = "ack"
		m.settleOne(acked)
	case k < 16:
		m.op = "requeue"
		m.settleOne(failed + Verdict(m.pick(2)))
	case k < 17:
		m.op = "reject"
		m.settleOne(rejected)
	case k < 19:
		m.op = "get"
		m.get()
	case k < 22:
		m.op = "consume"
		m.consume()
	case k < 23 && len(m.consumers) > 0:
		m.op = "cancel"
		i := m.pick(len(m.consumers))
		c := m.consumers[i]
		m.consumers = slices.Delete(m.consumers, i, i+1)
		if last := m.q.Cancel(c); last != (len(m.consumers) == 0) {
			m.errorf("last = %v with %d consumers left", last, len(m.consumers))
		}
	case k < 24:
		m.op = "leave"
		s := &m.sessions[m.pick(3)]
		m.consumers = slices.DeleteFunc(m.consumers, func(c *Consumer) bool { return c.Session == s })
		m.giveBack(s, failed)
		m.q.Leave(s)
	case k < 25:
		m.op = "recover"
		s := &m.sessions[m.pick(3)]
		m.giveBack(s, returned)
		m.q.Recover(s)
	case k < 26 && m.q == m.served && m.pick(2) == 0:
		m.op = "reserve"
		m.reserve()
	case k < 26:
		m.op = "full or not"
		s := &m.sessions[m.pick(3)]
		s.full = !s.full
	case k < 27:
		m.op = "share"
		m.sessions[m.pick(3)].limit = m.pick(4)
	case k < 30:
		m.op = "advance"
		m.strict = false // several timers may have gone
		time.Sleep(time.Duration(m.pick(12)) * time.Millisecond)
	case k < 31:
		m.op = "purge"
		m.q.Stats() // drops messages that have just expired
		n, err := m.q.Purge()
		all := append(m.ready, m.later...)
		if err != nil || n != len(all) {
			m.errorf("%d purged (%v), want %d", n, err, len(all))
		}
		for _, msg := range all {
			msg.where = gone
		}
		m.ready, m.later = nil, nil
	case m.pick(2) == 0:
		m.op, m.strict = "reconfigure", false
		m.reconfigure()
	default:
		m.op = "set"
		m.set = m.settings()
		m.q.Set(m.set)
		m.served.Set(m.set)
	}
	m.settleDown()
	m.check()
}

// reconfigure changes the priorities and the single active consumer.
func (m *model) reconfigure() {
	cfg := *m.q.Config()
	cfg.MaxPriority, cfg.SingleActive = uint8(m.pick(3)*m.pick(6)), m.pick(4) == 0
	m.resorted = m.resorted || cfg.MaxPriority != m.q.Config().MaxPriority
	// A consumer that stops being passive would get the messages in their old order, so that change comes second.
	sorted := cfg
	sorted.SingleActive = m.q.Config().SingleActive
	for _, cfg := range []Config{sorted, cfg} {
		m.q.Reconfigure(cfg, m.set)
		if m.served != m.q {
			m.served.Reconfigure(cfg, m.set)
		}
		m.settleDown()
	}
}

// settleDown answers the log's reads and resumes sessions until nothing more happens.
func (m *model) settleDown() {
	for {
		synctest.Wait()
		m.resume()
		synctest.Wait()
		if m.log == nil || m.log.Answer() == 0 {
			return
		}
	}
}

// waiting runs f, which may wait for the log.
func (m *model) waiting(f func()) {
	if m.log == nil {
		f()
		return
	}
	done := make(chan struct{})
	go func() { // ends when the log has answered
		defer close(done)
		f()
	}()
	for {
		synctest.Wait()
		select {
		case <-done:
			return
		default:
			if m.log.Answer() == 0 {
				m.t.Fatalf("%s waits for nothing", m.op)
			}
		}
	}
}

// fullness waits until the queue is idle, and returns how many messages are ready.
func (m *model) fullness() int {
	st, _ := m.q.Stats()
	return st.Ready
}

// resume does what sessions do when they have room or slots again.
func (m *model) resume() {
	for again := true; again; {
		again = false
		for i := range m.sessions {
			s := &m.sessions[i]
			if s.noRoom && !s.full || s.noPlace && (s.limit == 0 || s.placed < s.limit) {
				s.noRoom, s.noPlace = false, false
				again = true
				m.q.Resume()
				synctest.Wait()
			}
		}
	}
}

func (m *model) submit(evs ...Event) {
	if len(evs) == 0 {
		return
	}
	m.q.Submit(evs)
	synctest.Wait()
	for _, ev := range evs {
		if ev.msg != nil {
			ev.msg.Release(1)
		}
	}
}

func (m *model) publish() (*modelMessage, Event) {
	msg := &modelMessage{n: len(m.messages), size: []int{0, 1, 100, 3000, 40_000}[m.pick(5)], where: waiting}
	l := messageSpec{key: strconv.Itoa(msg.n), body: string(bytes.Repeat([]byte{'x'}, msg.size))}
	if m.pick(2) == 0 {
		msg.priority = uint8(m.pick(11))
		l.priority = msg.priority
	}
	ttl := int64(-1)
	if m.pick(3) == 0 {
		ttl = int64(m.pick(15))
		l.expiration = strconv.FormatInt(ttl, 10)
	}
	if q := m.set.TTL.Milliseconds(); m.set.TTL >= 0 && (ttl < 0 || q < ttl) {
		ttl = q
	}
	if ttl >= 0 {
		msg.expires = now() + ttl
	}
	m.messages = append(m.messages, msg)
	m.ready = append(m.ready, msg)
	l.persistent = m.log != nil && m.pick(3) > 0
	msg.persistent = l.persistent || m.q.Config().Type == Quorum
	am := l.message()
	m.kept.see(am)
	return msg, Publish(am, m, uint64(msg.n))
}

func (m *model) settleOne(v Verdict) {
	if ev, ok := m.settle(v); ok {
		m.submit(ev)
		m.submit(ev) // a second time it means nothing
	}
}

// settle returns the event of an unacknowledged delivery's settlement.
func (m *model) settle(v Verdict) (Event, bool) {
	if len(m.unacked) == 0 {
		return Event{}, false
	}
	msg := m.unacked[m.pick(len(m.unacked))]
	if msg.reserved {
		return m.endReservation(msg, v == acked), true
	}
	m.settled(msg, v)
	ev := Reject(msg.handle, v == failed)
	switch v {
	case acked:
		return Ack(msg.handle), true
	case returned:
		ev = Return(msg.handle)
	}
	if i := m.pick(8); i < len(msg.notes) {
		msg.notes[i] = int64(m.pick(1000))
		ev = Modify(ev, annotation(fmt.Sprint("x-", i), msg.notes[i]))
	}
	return ev, true
}

// annotation returns the encoding of a map with one entry.
func annotation(name string, value any) []byte {
	return amqp10.Append(nil, amqp10.Map{{Key: amqp10.Symbol(name), Value: value}})
}

// annotated checks the annotations of a message.
func (m *model) annotated(am *amqp.Message, msg *modelMessage) {
	for i, want := range msg.notes {
		if got, _ := amqp.Headers(am.Header).Value(fmt.Sprint("x-", i)); got != want {
			m.errorf("message %d has x-%d %v, want %v", msg.n, i, got, want)
		}
	}
}

// reserve looks through the queue and takes some of its messages out.
func (m *model) reserve() {
	m.fullness() // drops messages that have just expired
	m.settleDown()
	m.comeBacks()
	var found []Found
	m.waiting(func() {
		_, last, _, err := m.q.At(0)
		if err == nil {
			found, err = m.q.Browse(Front, last, math.MaxInt, math.MaxInt)
		}
		if err != nil {
			m.errorf("%v", err)
		}
	})
	defer ReleaseFound(found)
	var some []Found
	var msgs []*modelMessage
	want := m.sorted(m.ready)
	for i := range found {
		n, _ := strconv.Atoi(string(found[i].Message.RoutingKey()))
		if msg := m.messages[n]; i >= len(want) || want[i] != msg || found[i].Redelivered != msg.redeliver ||
			found[i].Failures != msg.failures {
			m.errorf("message %d (%+v) is the %dth", n, msg, i)
		}
		m.annotated(found[i].Message, m.messages[n])
		if m.pick(3) == 0 {
			some, msgs = append(some, found[i]), append(msgs, m.messages[n])
		}
	}
	if len(found) != len(want) {
		m.errorf("%d messages are found, want %d", len(found), len(want))
	}
	reservations, err := m.q.Reserve(some)
	committed := func(l Reservation) bool { return l.Handle != (Handle{}) }
	if again, _ := m.q.Reserve(some); err != nil || slices.ContainsFunc(again, committed) {
		m.errorf("%v, and reserved twice: %v", err, again)
	}
	synctest.Wait() // a timer may have run the queue
	for i, msg := range msgs {
		if reservations[i].Handle == (Handle{}) {
			m.errorf("message %d is not there", msg.n)
		}
		m.ready = slices.DeleteFunc(m.ready, func(o *modelMessage) bool { return o == msg })
		msg.where, msg.reserved, msg.handle, msg.consumer, msg.session = out, true, reservations[i].Handle, nil, nil
		m.unacked = append(m.unacked, msg)
	}
}

// endReservation returns the event that ends a reservation: the message is elsewhere, or as before.
func (m *model) endReservation(msg *modelMessage, elsewhere bool) Event {
	m.unacked = slices.DeleteFunc(m.unacked, func(o *modelMessage) bool { return o == msg })
	msg.reserved = false
	if elsewhere {
		msg.where = gone
		return Moved(msg.handle)
	}
	msg.where = waiting
	m.ready = append(m.ready, msg)
	return Kept(msg.handle)
}

func (m *model) settled(msg *modelMessage, v Verdict) {
	i := slices.Index(m.unacked, msg)
	m.unacked = slices.Delete(m.unacked, i, i+1)
	if msg.consumer != nil {
		msg.session.placed--
	}
	switch v {
	case acked:
		msg.where = gone
	case rejected:
		msg.where = dying
	case failed, returned:
		msg.deliveries++
		if v == failed {
			msg.failures++
		}
		msg.redeliver = true
		if m.set.DeliveryLimit >= 0 && int64(msg.deliveries) > m.set.DeliveryLimit {
			msg.where = dying
			return
		}
		if wait := m.set.Retry.wait(uint32(msg.deliveries), v); wait > 0 {
			msg.where, msg.again = putOff, now()+wait
			if msg.expires != 0 {
				msg.again = min(msg.again, msg.expires)
			}
			m.later = append(m.later, msg)
			return
		}
		msg.where = waiting
		m.ready = append(m.ready, msg)
	}
}

func (m *model) giveBack(s *modelSession, v Verdict) {
	for _, msg := range slices.Clone(m.unacked) {
		if msg.session == s {
			m.settled(msg, v)
		}
	}
}

// comeBack makes a message ready that was put off, if its time has come.
func (m *model) comeBack(msg *modelMessage) {
	if msg.where == putOff && msg.again <= now() {
		msg.where, msg.back = waiting, m.nth
		m.later = slices.DeleteFunc(m.later, func(o *modelMessage) bool { return o == msg })
		m.ready = append(m.ready, msg)
	}
}

// comeBacks does so with all that the queue has made ready. It may leave some until there is room in memory.
func (m *model) comeBacks() {
	still := map[string]bool{} // by routing key
	if r := m.served.state.retries; r != nil {
		r.times.Each(func(d timewheel.Timer) {
			if it, kept := r.kept[d.Seq]; kept {
				still[string(it.msg.RoutingKey())] = true
			} else if i, logged := record.Find(m.log.Live, d.Seq); logged {
				still[string((&amqp.Message{Address: m.log.Live[i].Address}).RoutingKey())] = true
			}
		})
	}
	for _, msg := range m.messages {
		switch {
		case msg.where != putOff:
		case !still[strconv.Itoa(msg.n)]:
			m.comeBack(msg)
		case msg.again <= now() && m.served.state.hot() <= int64(loadBytes):
			m.errorf("message %d should be ready again", msg.n)
		}
	}
}

func (m *model) get() {
	s := &m.sessions[m.pick(3)]
	noAck := m.pick(2) == 0
	var got bool
	var err error
	m.waiting(func() { got, err = m.q.Get(s, noAck) })
	if err != nil || got != (len(m.received) == 1) || !got && len(m.ready) > 0 {
		m.errorf("got %v (%v) with %d ready", got, err, len(m.ready))
	}
}

func (m *model) consume() {
	if len(m.consumers) == 6 {
		return
	}
	c := &Consumer{Session: &m.sessions[m.pick(3)], NoAck: m.pick(4) == 0, Priority: int32(m.pick(3) - 1),
		Exclusive: m.pick(12) == 0}
	if !c.NoAck {
		c.Prefetch = m.pick(5)
	}
	others := len(m.consumers) > 0
	refuse := c.Exclusive && (others || m.q.Config().SingleActive) || others && m.consumers[0].Exclusive
	if !refuse {
		m.consumers = append(m.consumers, c)
	}
	if err := m.q.Consume(c, func() {}); (err != nil) != refuse {
		m.errorf("%v, refused should be %v", err, refuse)
	}
}

// check compares the idle queue with the model.
func (m *model) check() {
	m.comeBacks()
	if len(m.later) > 0 {
		m.q.Stats() // a queue that is looked at finds out that the cache has room again
		m.settleDown()
		m.comeBacks()
	}
	for waited := 0; waited < 4*expiryPause && m.overdue() != nil; waited++ { // a retry may begin another pause
		m.mu.Lock() // for the race detector: the timer's callbacks follow what the model has done so far
		m.strict = false
		m.mu.Unlock()
		time.Sleep(time.Millisecond)
		m.settleDown()
		m.comeBacks()
	}
	ready := m.sorted(m.ready)
	if m.strict && !m.returns() {
		for i, msg := range m.received {
			if len(ready) > 0 && m.before(ready[0], msg) && ready[0].back != m.nth {
				m.errorf("%d was delivered before %d", msg.n, ready[0].n)
			}
			for _, earlier := range m.received[:i] {
				if earlier.consumer == msg.consumer && m.before(msg, earlier) && msg.back != m.nth {
					m.errorf("%d was delivered to one consumer before %d", earlier.n, msg.n)
				}
			}
		}
		if m.dropped > 0 && m.op == "publish" && int64(len(ready)+m.expired) < m.set.MaxLength {
			m.errorf("%d dropped, and only %d left", m.dropped, len(ready))
		}
	}
	if m.set.MaxLength >= 0 && m.set.Overflow == DropHead && int64(len(ready)) > m.set.MaxLength {
		m.errorf("%d ready, more than %d", len(ready), m.set.MaxLength)
	}
	for i, c := range m.consumers {
		if m.q.Config().SingleActive && m.q.IsActive(c) != m.active(c) {
			m.errorf("consumer %d is active: %v, says the queue", i, !m.active(c))
		}
	}
	if len(ready) > 0 {
		for i, c := range m.consumers {
			if (!m.q.Config().SingleActive || m.active(c)) && m.capable(c) {
				m.errorf("consumer %d is idle beside %d ready messages", i, len(ready))
			}
		}
	}
	if msg := m.overdue(); msg != nil {
		m.errorf("message %d should have expired", msg.n)
	}
	m.count(ready)
}

// overdue returns a ready message that the next tick has to drop; nil if there is none.
func (m *model) overdue() *modelMessage {
	for i, msg := range m.sorted(m.ready) {
		if msg.expires != 0 && msg.expires <= now() && (i == 0 || m.set.ExpireAnywhere) {
			return msg
		}
	}
	return nil
}

// count compares counts and bytes.
func (m *model) count(ready []*modelMessage) {
	var readyBytes, unackedBytes int64
	persistent := share{}
	kept := func(msg *modelMessage) {
		if msg.persistent && m.q.Config().Durable {
			persistent.n++
			persistent.bytes += int64(msg.size)
		}
	}
	for _, msg := range ready {
		readyBytes += int64(msg.size)
		kept(msg)
	}
	placed := map[*modelSession]int{}
	for _, msg := range m.later {
		unackedBytes += int64(msg.size)
		kept(msg)
	}
	for _, msg := range m.unacked {
		unackedBytes += int64(msg.size)
		kept(msg)
		if msg.consumer != nil {
			placed[msg.session]++
		}
	}
	for i := range m.sessions {
		if s := &m.sessions[i]; s.placed != placed[s] {
			m.errorf("session %d has %d places taken, want %d", i, s.placed, placed[s])
		}
	}
	st, ok := m.q.Stats()
	unacked := len(m.unacked) + len(m.later)
	if m.resorted {
		persistent = share{st.Persistent, st.PersistentBytes}
	}
	if !ok || st.Ready != len(ready) || st.ReadyBytes != readyBytes ||
		st.Unacked != unacked || st.UnackedBytes != unackedBytes || st.Waiting != len(m.later) ||
		st.Persistent != persistent.n || st.PersistentBytes != persistent.bytes || st.Consumers != len(m.consumers) {
		m.errorf("stats %+v, want %d/%dB ready, %d/%dB unacked, %d consumers",
			st, len(ready), readyBytes, unacked, unackedBytes, len(m.consumers))
	}
	for i, msg := range m.messages {
		if _, ok := m.confirmed[uint64(i)]; !ok {
			m.errorf("publish %d is not answered", i)
		}
		if msg.where == dying {
			m.errorf("message %d was not dead-lettered", i)
		}
	}
	synctest.Wait()
	if times := m.served.state.times; times != nil && times.Len() > 2*len(ready)+100 {
		m.errorf("%d times for %d messages", times.Len(), len(ready))
	}
	if len(ready)+len(m.unacked) == 0 && !m.served.state.arena.Empty() {
		m.errorf("an empty queue holds a buffer")
	}
}

// returns reports whether deliveries may bounce off a shared prefetch and be overtaken. That happens only if another
// node leads the queue.
func (m *model) returns() bool {
	return m.q != m.served && slices.ContainsFunc(m.sessions[:], func(s modelSession) bool { return s.limit > 0 })
}

// active reports whether c is the queue's single active consumer.
func (m *model) active(c *Consumer) bool {
	a := m.served.state.consumers.active
	return a == c || m.q != m.served && a.remote.number == c.remote.number
}

// capable reports whether c could take a message.
func (m *model) capable(c *Consumer) bool {
	s := c.Session.(*modelSession)
	if s.full || !c.NoAck && s.limit > 0 && s.placed >= s.limit {
		return false
	}
	n := 0
	for _, msg := range m.unacked {
		if msg.consumer == c {
			n++
		}
	}
	return c.Prefetch == 0 || n < c.Prefetch
}

// end drains and deletes the queue.
func (m *model) end() {
	m.op, m.strict = "end", false
	for i := range m.sessions {
		s := &m.sessions[i]
		m.consumers = slices.DeleteFunc(m.consumers, func(c *Consumer) bool { return c.Session == s })
		m.giveBack(s, failed)
		m.q.Leave(s)
		m.settleDown()
	}
	for len(m.unacked) > 0 {
		m.settleOne(Verdict(m.pick(2)))
		m.settleDown()
	}
	m.check()
	if s := &m.served.state; s.members.len() > 0 || len(s.consumers.groups) > 0 || s.consumers.starved.first != nil {
		m.errorf("sessions are left: %+v", m.served.state)
	}
	if m.pick(2) == 0 {
		for len(m.ready) > 0 && !m.t.Failed() {
			m.received = nil
			want := m.sorted(m.ready)[0]
			var got bool
			var err error
			m.waiting(func() { got, err = m.q.Get(&m.sessions[0], true) })
			m.settleDown() // expired messages are read and dropped
			if !got || err != nil || len(m.received) != 1 || m.received[0] != want && m.received[0].back != m.nth {
				m.errorf("got %v %v %v, want %d", got, err, m.received, want.n)
			}
		}
	}
	if n, err := m.q.Delete(false, false); err != nil || n != len(m.ready)+len(m.later) {
		m.errorf("deleted with %d (%v), want %d", n, err, len(m.ready)+len(m.later))
	}
	synctest.Wait()
	if m.log != nil {
		m.log.Answer() // nobody wants it any more
		synctest.Wait()
		if used := m.served.state.storage.cache; used != nil {
			m.errorf("a deleted queue has a cache")
		}
		if m.log != nil && len(m.log.Live) > 0 {
			m.errorf("the log still has %s", m.log.Bodies())
		}
	}
	if n := m.kept.leaked(); n > 0 {
		m.errorf("%d messages are still held", n)
	}
}

// Deliver implements Session.
func (s *modelSession) Deliver(c *Consumer, batch []Delivery) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if !slices.Contains(s.m.consumers, c) {
		s.m.errorf("%d deliveries to a consumer that is gone", len(batch))
	}
	for _, d := range batch {
		s.m.delivered(s, c, d, c.NoAck)
	}
}

// Got implements Session.
func (s *modelSession) Got(d Delivery, noAck bool, ready int) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.m.delivered(s, nil, d, noAck)
	due := 0 // may have just expired; the owner is notified a moment later
	for _, msg := range s.m.ready {
		if msg.expires != 0 && msg.expires <= now() {
			due++
		}
	}
	back := 0 // may be ready again just now
	for _, msg := range s.m.later {
		if msg.again <= now() {
			back++
		}
	}
	if ready > len(s.m.ready)+back || ready < len(s.m.ready)-due {
		s.m.errorf("%d ready, says get, want %d", ready, len(s.m.ready))
	}
}

func (m *model) delivered(s *modelSession, c *Consumer, d Delivery, noAck bool) {
	m.kept.see(d.Message)
	n, _ := strconv.Atoi(string(d.Message.RoutingKey()))
	msg := m.messages[n]
	m.comeBack(msg)
	i := slices.Index(m.ready, msg)
	if i < 0 || msg.where != waiting {
		m.errorf("message %d is delivered, and is not ready", n)
		return
	}
	if d.Redelivered != msg.redeliver || d.Message.Size != msg.size || d.Queue != m.q {
		m.errorf("message %d is delivered redelivered=%v size=%d, want %v %d",
			n, d.Redelivered, d.Message.Size, msg.redeliver, msg.size)
	}
	if body := d.Message.AppendBody(nil); bytes.Count(body, []byte{'x'}) != msg.size {
		m.errorf("the body of message %d is damaged", n)
	}
	if d.Failures != msg.failures {
		m.errorf("message %d is delivered with %d failures, want %d", n, d.Failures, msg.failures)
	}
	m.counted(d.Message, msg)
	m.annotated(d.Message, msg)
	m.ready = slices.Delete(m.ready, i, i+1)
	m.received = append(m.received, msg)
	msg.where, msg.consumer, msg.session, msg.handle = gone, c, s, d.Handle
	if !noAck {
		msg.where = out
		m.unacked = append(m.unacked, msg)
	}
	if c != nil && c.Prefetch > 0 && !m.within(c) {
		m.errorf("more is delivered than the prefetch of %d", c.Prefetch)
	}
}

// counted checks the header x-delivery-count.
func (m *model) counted(am *amqp.Message, msg *modelMessage) {
	p, err := amqp.ParseProperties(am.Header)
	if err != nil {
		m.errorf("%v", err)
	}
	want := (m.q.Config().Type == Quorum || m.set.DeliveryLimit >= 0) && msg.deliveries > 0
	v, has := p.Headers.Lookup("x-delivery-count")
	if has != want || has && v != int64(msg.deliveries) {
		m.errorf("message %d has x-delivery-count %v %v, want %v %d", msg.n, has, v, want, msg.deliveries)
	}
}

func (m *model) within(c *Consumer) bool {
	n := 0
	for _, msg := range m.unacked {
		if msg.consumer == c {
			n++
		}
	}
	return n <= c.Prefetch
}

// Room implements Session.
func (s *modelSession) Room(c *Consumer) int {
	if s.full {
		s.noRoom = true
		return 0
	}
	if len(s.m.messages) == 0 {
		return 1
	}
	return 1 + s.m.messages[len(s.m.messages)-1].size
}

// Acquire implements Session.
func (s *modelSession) Acquire(c *Consumer) bool {
	if s.limit > 0 && s.placed >= s.limit {
		s.noPlace = true
		return false
	}
	s.placed++
	return true
}

// Release implements Session.
func (s *modelSession) Release(_ *Consumer, slots int) { s.placed -= slots }

// Cancelled implements Session.
func (s *modelSession) Cancelled(c *Consumer) {
	if !slices.Contains(s.m.consumers, c) {
		s.m.errorf("a consumer that is gone is cancelled")
	}
}

// Confirmed implements Publisher.
func (m *model) Confirmed(seqs []uint64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, seq := range seqs {
		if _, twice := m.confirmed[seq]; twice {
			m.errorf("publish %d is answered twice", seq)
		}
		m.confirmed[seq] = ok
		if !ok {
			msg := m.messages[seq]
			died := msg.where == gone // another node may be notified first
			msg.refused, msg.where = true, gone
			if m.set.Overflow == RejectPublishDLX && !died {
				msg.where = dying
			}
			m.ready = slices.DeleteFunc(m.ready, func(o *modelMessage) bool { return o == msg })
		}
	}
}

// DeadLetter implements Owner.
func (m *model) DeadLetter(q *Queue, d *Dropped) {
	if d.Arrived != nil {
		d.Arrived(true)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept.see(d.Message)
	n, _ := strconv.Atoi(string(d.Message.RoutingKey()))
	msg := m.messages[n]
	m.comeBack(msg)
	m.annotated(d.Message, msg)
	ok := false
	switch d.Reason {
	case Expired:
		ok = msg.where == waiting && msg.expires != 0 && msg.expires <= now()
		m.expired++
	case MaxLen:
		ok = msg.where == dying && msg.refused ||
			msg.where == waiting && (d.Settings.Overflow == DropHead || m.q != m.served)
		m.dropped++
	case Rejected:
		ok = msg.where == dying
	case DeliveryLimits:
		ok = msg.where == dying && int64(msg.deliveries) > d.Settings.DeliveryLimit
	}
	if !ok {
		m.errorf("message %d (%+v) dies: %s", n, msg, d.Reason)
	}
	msg.where = gone
	m.ready = slices.DeleteFunc(m.ready, func(o *modelMessage) bool { return o == msg })
}

// Expired implements Owner.
func (m *model) Expired(*Queue) { m.errorf("the queue expires") }

func (m *model) Lost(_ *Queue, n int, _ bool) { m.errorf("%d messages are lost", n) }

func (*model) Active(*Queue)                               {}
func (*model) TraceStep(*Queue, *amqp.Message, trace.What) {}
func (*model) Deleted(*Queue)                              {}

func (*model) Options() *OwnerOptions { return &NoOptions }
