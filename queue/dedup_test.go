package queue

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/changelog"
)

// withID returns a persistent message of 1000 bytes. Its name is a sequence number, or else its id. Options may follow
// after commas: ttl (x-cache-ttl), expiration, priority and user with a value, and died.
func withID(spec string) *amqp.Message {
	options := strings.Split(spec, ",")
	name := options[0]
	p := amqp.Properties{Flags: amqp.FlagHeaders | amqp.FlagDeliveryMode, DeliveryMode: 2,
		Headers: amqp.Table{{Name: amqp.DeduplicationHeader, Value: name}}}
	if n, err := strconv.ParseInt(name, 10, 64); err == nil {
		p.Headers = amqp.Table{{Name: amqp.ProducerHeader, Value: "p"}, {Name: amqp.SequenceHeader, Value: n}}
	}
	user := "ann"
	for _, o := range options[1:] {
		switch key, value, _ := strings.Cut(o, "="); key {
		case "user":
			user = value
		case "ttl":
			p.Headers = p.Headers.With(dedup.TTLHeader, value)
		case "expiration":
			p.Flags, p.Expiration = p.Flags|amqp.FlagExpiration, value
		case "priority":
			p.Flags, p.Priority = p.Flags|amqp.FlagPriority, value[0]-'0'
		case "died":
			p.Headers = p.Headers.With("x-death", amqp.Array{})
		}
	}
	m := amqp.Compose("", "q", &p, []byte(name+strings.Repeat(".", 1000-len(name))))
	if m.Features&amqp.Sequenced != 0 && user != "" {
		m.SetUser(amqp.NewUserID(user))
	}
	return m
}

// sendIDs publishes the messages of withID in one batch.
func sendIDs(q *Queue, from Publisher, specs string) {
	var events []Event
	for i, spec := range strings.Fields(specs) {
		m := withID(spec)
		defer m.Release(1)
		events = append(events, Publish(m, from, uint64(i)))
	}
	synctest.Wait()
	q.Submit(events)
	synctest.Wait()
}

// An idStage is a stage that plays the scripts of deduplication.
type idStage struct {
	*stage
	cfg  Config
	mode Mode
	set  Settings
}

// start replaces the queue by one that recovers the log, as after a crash.
func (s *idStage) start() {
	synctest.Wait()
	s.q.Stop()
	s.log.Prompt = true
	s.log.Live = slices.DeleteFunc(s.log.Live, func(m store.Message) bool { return m.Seq > s.log.Safe })
	s.log.Newest = s.log.Safe
	st := s.log.again()
	st.Mode = func() Mode { return s.mode }
	s.q, s.sess.all = New(s.cfg, s.set, s.stage, 0, st), nil
	s.q.Start()
}

// get takes all messages, and returns their names.
func (s *idStage) get(noAck bool) string {
	held := len(s.sess.all)
	for got := true; got; {
		got, _ = s.q.Get(s.sess, noAck)
	}
	got := strings.ReplaceAll(strings.Join(s.sess.got, " "), "+", "")
	s.sess.got = nil
	if noAck {
		s.sess.all = s.sess.all[:held]
	}
	return got
}

// browse returns the names of the ready messages, and checks their places.
func (s *idStage) browse() string {
	list, _ := s.q.Browse(Front, 1<<62, 100, 1<<20)
	defer ReleaseFound(list)
	var names []string
	for i, f := range list {
		names = append(names, strings.TrimRight(string(f.Message.AppendBody(nil)), "."))
		if p, _, _, _ := s.q.At(i); p != f.Place {
			s.Errorf("message %d is at %v, and is found at %v", i, f.Place, p)
		}
	}
	return strings.Join(names, " ")
}

// play runs steps that are separated by semicolons or lines. A step is a verb and its arguments, or the expected
// result.
func (s *idStage) play(script string) {
	for step := range strings.FieldsFuncSeq(script, func(r rune) bool { return r == ';' || r == '\n' }) {
		verb, rest, _ := strings.Cut(strings.TrimSpace(step), " ")
		n, _ := strconv.Atoi(rest)
		switch verb {
		case "send":
			sendIDs(s.q, s.stage, rest)
		case "store": // send and commit
			sendIDs(s.q, s.stage, rest)
			s.log.Commit()
		case "letter":
			m := withID(rest + ",died")
			s.q.Submit([]Event{PublishDeadLetter(m, nil)})
			m.Release(1)
			s.log.Commit()
		case "commit": // all but the last n records
			s.log.Safe = s.log.Newest - uint64(n)
			s.log.Handler.Durable(s.log.Safe)
		case "fail":
			s.log.Fail()
		case "crash":
			s.start()
		case "mirrors":
			s.mode = Committed
		case "wait":
			time.Sleep(time.Duration(n) * time.Millisecond)
		case "purge":
			s.q.Purge()
		case "get":
			s.want(step, s.get(true), rest)
		case "hold":
			s.want(step, s.get(false), rest)
		case "consume":
			s.consume(0)
		case "delivered":
			s.want(step, strings.Join(s.sess.got, " "), rest)
			s.sess.got = nil
		case "ack":
			s.settle(Ack)
		case "browse":
			s.want(step, s.browse(), rest)
			s.wantCounts(len(strings.Fields(rest)))
			if n, bytes := s.q.Persistent(); n != len(strings.Fields(rest)) || bytes != 1000*int64(n) {
				s.Errorf("%s: %d messages with %d bytes on disk", step, n, bytes)
			}
		case "answers":
			s.want(step, strings.Join(s.outcomes, " "), rest)
			s.outcomes = nil
		case "duplicates":
			s.want(step, fmt.Sprint(s.q.StatsSnapshot().Counters.Duplicates), rest)
		default:
			s.Fatalf("unknown step %q", step)
		}
		synctest.Wait()
	}
	if s.lost > 0 {
		s.Errorf("%d messages are reported as lost", s.lost)
	}
}

// sparse returns n sequence numbers with gaps between them.
func sparse(from, n int) (specs string) {
	for i := range n {
		specs += fmt.Sprint(" ", from+2*i)
	}
	return specs
}

// Each script runs with and without mirrors and priorities. Two messages fill the hot part, so the others lie between
// the changelog's records in the cold part.
func TestDeduplication(t *testing.T) {
	const backlog = "send 1 2 3; send 4; send 5 6; send 7; commit;"
	queued, window := Deduplication{Queued: true}, Deduplication{Size: 3}
	for _, c := range []struct {
		name   string
		rule   Deduplication
		limit  int64
		direct bool // only without mirrors
		script string
	}{
		{name: "sequences in any order", script: "store 1 2 2 4; store 3 1 0; get 1 2 4 3 0; duplicates 2"},
		{name: "the header needs the argument", script: "store a a; get a a"},
		{name: "records are no messages", script: backlog + "browse 1 2 3 4 5 6 7; get 1 2 3 4 5 6 7; browse"},
		{name: "nor after a restart", script: backlog + "crash; browse 1 2 3 4 5 6 7; store 8 4; get 1 2 3 4 5 6 7 8"},
		{name: "ids outlive a purge", script: backlog + "purge; browse; crash; store 1 4 6 7 8; browse 8"},
		{name: "and their messages", script: backlog + "get 1 2 3 4 5 6 7; crash; store 1 4 6 7 8; get 8"},
		{name: "a queue gains mirrors", direct: true,
			script: "send 1 2 3; mirrors; send 4 2; send 5; commit; browse 1 2 3 4 5; crash; store 1 5; get 1 2 3 4 5"},
		{name: "a confirm waits for the record", script: "send 1; commit 1; answers; commit; answers ack"},
		{name: "and so does a consumer", script: `consume; send 1; delivered; fail; send 1; commit 1; delivered
			commit; delivered 1`},
		{name: "a lost record is made again",
			script: "send 1 2; commit 1; crash; commit; get 1 2; crash; store 1 2 3; get 3"},
		{name: "a repeat waits for the first copy", script: "send 1; send 1; answers; commit; answers ack ack; get 1"},
		{name: "and takes its place", script: `send 1; send 1; send 1; fail; answers nack; commit; answers ack ack
			get 1; duplicates 1`},
		{name: "refused messages do not count", rule: window,
			script: "store 1; send 2 3 4 a; fail; commit; browse 1; crash; store 1 2 3 4 a; get 1 2 3 4 a"},
		{name: "a failed record is repeated", script: `send 1; commit 1; fail; answers ack; get 1
			wait 2000; commit; crash; store 1; get`},
		{name: "a full queue does not count ids", rule: window, limit: 1,
			script: "store 1; answers ack; store 2 a 1; answers nack nack ack; get 1; store 2; get 2; store a; get a"},
		{name: "nor when the gap closes", limit: dedup.RangesMax + 1,
			script: "store" + sparse(0, dedup.RangesMax+1) +
				"; store 3; purge; store" + sparse(5000, 5) + "; purge; crash; store 3; get 3"},
		{name: "a batch has more ids than one prefetch", rule: Deduplication{Size: 99},
			script: "store a; get a; store b" + strings.Repeat(" a b 1", 30) + " c; get b 1 c"},
		{name: "a window has a size", rule: window,
			script: "store a b c a d a; get a b c d a; crash; store b c d; get b c d"},
		{name: "which survives a restart", rule: window,
			script: "store a b c d; get a b c d; crash; store d c b a; get a"},
		{name: "and a time, which a duplicate does not renew", rule: Deduplication{Size: 9, TTL: 100},
			script: "store a; wait 99; store a; get a; crash; store a; get; wait 1; store a; get a"},
		{name: "a message has its own time", rule: Deduplication{Size: 9, TTL: 100},
			script: "store a,ttl=500 b,ttl=5 c,ttl=0; store c; wait 5; store b; wait 400; store a; get a b c c b"},
		{name: "expired messages count", rule: window,
			script: "store a,expiration=5 1,expiration=5; wait 9; store a 1; get"},
		{name: "dead letters pass", rule: window, script: "store a 1; get a 1; letter a; letter 1; get a 1"},
		{name: "queued ids end with an ack", rule: queued,
			script: "store a a; hold a; store a; get; ack; store a; get a; store a; get a"},
		{name: "and with a purge", rule: queued,
			script: "store a; hold a; store b c d; purge; store a b c d; get b c d"},
		{name: "and with the time to live", rule: queued,
			script: "store a b,expiration=5; wait 5; store b b; get a b; store b; get b"},
		{name: "but not with a restart", rule: queued, script: "store a b c d; crash; store d a e; get a b c d e"},
		{name: "queued ids apply to dead letters", rule: queued, script: "letter a; letter a; crash; letter a; get a"},
	} {
		for _, mode := range []Mode{Direct, Committed} {
			for _, top := range []uint8{0, 3} {
				if c.direct && mode != Direct || c.limit > 1 && top > 0 {
					continue
				}
				t.Run(fmt.Sprintf("%s/mode %d/priorities %d", c.name, mode, top), func(t *testing.T) {
					set := NoSettings()
					set.Dedup, set.Overflow, set.MaxLength = c.rule, RejectPublish, cmp.Or(c.limit, -1)
					onStage(t, set, func(st *stage) {
						s := &idStage{st, Config{Name: "q", Durable: true, MaxPriority: top}, mode, set}
						s.start()
						s.play(c.script)
					})
				})
			}
		}
	}
}

// A diskStage is a queue on a real log.
type diskStage struct {
	*stage
	store *store.Store
}

func openStore(t *testing.T, disk *storetest.Disk) *store.Store {
	s, _, err := store.Open(disk, "data", store.Options{SegmentSize: 4 << 20, LogMax: 32 << 20,
		NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) }})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func onDisk(t *testing.T, disk *storetest.Disk) *diskStage {
	s := &diskStage{stage: newStage(t, NoSettings(), nil), store: openStore(t, disk)}
	st := Storage{Cache: &Cache{Limit: 1 << 20}, Recovered: true, Open: func() Log { return s.store.Queue(1) }}
	s.q = New(*s.q.Config(), NoSettings(), s.stage, DefaultInboxMax, st)
	return s
}

func (s *diskStage) stop() {
	s.q.Stop()
	s.store.Close()
}

// A power cut may keep any blocks of the last write: a record without its messages, or the reverse. Repeats of the
// unconfirmed messages must fill exactly the gaps, even if the power fails again at the next start.
func TestChangelogTornWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const early, late = "1 2 3 4 5 6 7 8 9", "10 11 12 13 14 15 16 17 18 19"
		disk := storetest.New(1)
		s := onDisk(t, disk)
		sendIDs(s.q, s.stage, "0")
		proceed := make(chan bool)
		disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" {
				<-proceed
			}
			return nil
		})
		s.publish("x") // the next two batches share a write
		sendIDs(s.q, s.stage, early)
		sendIDs(s.q, s.stage, late)
		proceed <- true
		synctest.Wait()
		want := strings.Fields("x 0 " + early + " " + late)
		slices.Sort(want)
		for seed := range uint64(24) {
			after := disk.Crash(seed)
			if seed%2 == 0 {
				onDisk(t, after).stop() // it was not started, and has stored nothing
			}
			r := onDisk(t, after)
			sendIDs(r.q, r.stage, "0 "+early+" "+late)
			got := strings.Fields((&idStage{stage: r.stage}).get(true))
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("seed %d: %v", seed, got)
			}
			r.stop()
		}
		close(proceed)
		s.stop()
	})
}

// tear calls write while disk does not sync, and returns the disks that power cuts may then leave.
func tear(disk *storetest.Disk, write func()) (after []*storetest.Disk) {
	proceed := make(chan bool)
	defer close(proceed)
	disk.Hook(func(op storetest.Op) error {
		if op.Kind == "sync" {
			<-proceed
		}
		return nil
	})
	write()
	for seed := range uint64(6) {
		after = append(after, disk.Crash(seed))
	}
	return after
}

// A record without its messages must not count after a second torn write either, when the cleaner has freed the segment
// of the first.
func TestChangelogTornTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ids, others = "1 2 3 4 5 6 7 8 9", "10 11 12 13 14 15"
		want := slices.Sorted(strings.FieldsSeq("0 " + ids + " " + others))
		disk := storetest.New(1)
		s := onDisk(t, disk)
		defer s.stop()
		sendIDs(s.q, s.stage, "0")
		for i, disk := range tear(disk, func() { sendIDs(s.q, s.stage, ids) }) {
			st, _, err := store.Open(disk, "data", store.Options{SegmentSize: 256 << 10, LogMax: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			other := st.Queue(2)
			for seq := uint64(1); seq <= 50; seq++ {
				other.Message(&store.Message{Seq: seq, Body: make([]byte, 64<<10)})
				other.Submit()
				time.Sleep(time.Second)
				other.Settle(seq, seq)
			}
			st.Close()
			s := onDisk(t, disk)
			for k, disk := range tear(disk, func() { sendIDs(s.q, s.stage, others) }) {
				r := onDisk(t, disk)
				sendIDs(r.q, r.stage, ids+" "+others)
				got := strings.Fields((&idStage{stage: r.stage}).get(true))
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Errorf("power cuts %d and %d: %v", i, k, got)
				}
				r.stop()
			}
			s.stop()
		}
	})
}

// Snapshots keep the number of live records bounded.
func TestChangelogSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		s := onDisk(t, disk)
		const n = changelog.SnapshotMin/changelog.RecordOverhead + 50
		for i := range n {
			sendIDs(s.q, nil, fmt.Sprint(i))
		}
		s.q.Purge()
		if records, _ := s.store.Queue(1).Count(0, 1<<62); records > n/2 {
			t.Errorf("%d records are live after %d batches", records, n)
		}
		s.stop()
		s = onDisk(t, disk)
		defer s.stop()
		sendIDs(s.q, nil, fmt.Sprint(0, n/2, n-1, n))
		s.want("new", (&idStage{stage: s.stage}).get(true), fmt.Sprint(n))
	})
}

// A leader steps down while duplicates wait for their first copies, which the next leader lacks. The duplicates take
// their place, in the order in which they were published.
func TestDuplicatesKeepTheirPlaceAtStepDown(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, _ *atomic.Uint32) {
		s.q.inboxMax = DefaultInboxMax
		sendIDs(s.q, new(publishLog), "1 3 5") // from another node, which then fails
		sendIDs(s.q, nil, "1 2 3 4 5")
		s.q.Follow(nil)
		s.log.Fail()
		s.log = newFakeLog(t)
		s.log.Prompt = true
		s.q.Lead(s.log.storage())
		synctest.Wait()
		s.log.Commit()
		synctest.Wait()
		s.want("messages", (&idStage{stage: s}).get(true), "1 2 3 4 5")
	})
}
