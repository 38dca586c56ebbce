package replica

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A logCluster has three nodes with one mirrored log, which a test uses in place of a queue.
type logCluster struct {
	*crowd

	mu        sync.Mutex // guards the fields below
	storage   queue.Storage
	log       queue.Log
	divergent []int
	lost      int
}

func newLogCluster(t testing.TB, seed uint64) *logCluster {
	return newLogClusterOf(t, seed, &mirror.Policy{Mode: mirror.All})
}

func newLogClusterOf(t testing.TB, seed uint64, policy *mirror.Policy) *logCluster {
	c := &logCluster{crowd: newCrowd(t, seed, mirror.Disk, mirror.Disk, mirror.Disk)}
	c.host = func(*node) Host { return c }
	c.quarantine = func(_ uint64, next func() ([]store.Message, error)) error {
		var ids []int
		for {
			list, err := next()
			ids = append(ids, takeIDs(list)...)
			if err != nil {
				return err
			}
			if len(list) == 0 {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.divergent = append(c.divergent, ids...)
				return nil
			}
		}
	}
	c.begin()
	go c.relink()
	c.create(1, policy, 1)
	time.Sleep(time.Second)
	return c
}

func (c *logCluster) Lead(_ mirror.GroupID, st queue.Storage) {
	log := st.Open()
	losses := log.(queue.LossLog).Losses()
	log.Last()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.storage, c.log = st, log
	for _, r := range losses {
		c.lost += int(max(r.AtMost, 1))
		log.Settle(r.From, r.To)
	}
	log.Submit()
}

func (*logCluster) StepDown(mirror.GroupID)      {}
func (*logCluster) Pause(mirror.GroupID, bool)   {}
func (*logCluster) FlushConfirms(mirror.GroupID) {}

func (c *logCluster) leader() queue.Log {
	c.mu.Lock()
	st, log := c.storage, c.log
	c.mu.Unlock()
	if st.Mode() != queue.Committed {
		c.Fatalf("seed %d: no node serves the queue", c.seed)
	}
	return log
}

func messageText(id int) []byte { return fmt.Appendf(nil, "message %06d", id) }

// takeIDs releases records, and returns the ids of the readable messages among them.
func takeIDs(list []store.Message) (ids []int) {
	for _, m := range list {
		id := 0
		if _, err := fmt.Sscanf(string(m.Body[:min(len(m.Body), 14)]), "message %d", &id); err == nil && m.Err == nil {
			ids = append(ids, id)
		}
	}
	store.ReleaseAll(list)
	return ids
}

// publish appends n messages with a size in bytes. The id of a message is its index.
func (c *logCluster) publish(n, size int) {
	log := c.leader()
	for range n {
		appendMessage(log, size)
		log.Submit()
		if log.Last()%10 == 0 {
			time.Sleep(10 * time.Millisecond)
		}
	}
	time.Sleep(time.Second)
}

// publishAtOnce is like publish, and commits the messages together.
func (c *logCluster) publishAtOnce(n int) {
	log := c.leader()
	for range n {
		appendMessage(log, 16)
	}
	log.Submit()
	time.Sleep(time.Second)
}

// publishReferences is like publish, for the records of a changelog.
func (c *logCluster) publishReferences(n, size int) { c.publishRecords(store.KindDedup, n, size) }

func (c *logCluster) publishRecords(kind store.Kind, n, size int) {
	log := c.leader()
	for range n {
		appendRecord(log, store.Message{Kind: kind}, size)
		log.Submit()
		time.Sleep(time.Second)
	}
}

func appendMessage(log queue.Log, size int) { appendRecord(log, store.Message{}, size) }

func appendRecord(log queue.Log, m store.Message, size int) {
	appendWithID(log, m, size, int(log.Last()+1))
}

func appendWithID(log queue.Log, m store.Message, size, id int) {
	m.Seq = log.Last() + 1
	buf := amqp.NewBuffer(size)
	m.Memory, m.Body = buf, buf.Bytes()[:size]
	clear(m.Body)
	copy(m.Body, messageText(id))
	log.Message(&m)
}

// unconfirmed is added to the index of a message that is never committed, to make its id.
const unconfirmed = 100_000

// crashAhead cuts the power of the leader n, when only its log has the records that write appends.
func (c *logCluster) crashAhead(n mirror.NodeID, write func(queue.Log)) {
	log, leader := c.leader(), c.nodes[n-1]
	c.isolate(n, true)
	write(log)
	log.Submit()
	time.Sleep(200 * time.Millisecond)
	leader.stop(false)
	c.isolate(n, false)
	time.Sleep(10 * time.Second)
}

// isolate cuts or restores all links of a node.
func (c *logCluster) isolate(n mirror.NodeID, on bool) {
	for _, other := range c.nodes {
		if other.id != n {
			c.sever(c.nodes[n-1], other, on)
		}
	}
}

// unconfirmedMessages returns a function that appends n messages, for crashAhead.
func unconfirmedMessages(n int) func(queue.Log) {
	return func(log queue.Log) {
		for range n {
			appendWithID(log, store.Message{}, 16, unconfirmed+int(log.Last()+1))
		}
	}
}

func (c *logCluster) settle(from, to int) {
	log := c.leader()
	log.Settle(uint64(from), min(uint64(to), log.Last()))
	log.Submit()
	time.Sleep(time.Second)
}

func (c *logCluster) handOver(to mirror.NodeID) {
	for _, n := range c.nodes {
		n.run.r.HandOver(1, to)
	}
	time.Sleep(3 * time.Second)
}

// restart stops all nodes, calls damage, and starts them again. It returns when the copies are in sync.
func (c *logCluster) restart(damage func()) {
	c.restartDamaged(damage)
	c.awaitInSync()
}

// choose is the operator's choice of a copy, if the queue has stopped. It reports whether that is so.
func (c *logCluster) choose(n mirror.NodeID) (stopped bool) {
	for _, one := range c.nodes {
		isStop := func(s Stop) bool { return s.Cause != integrity.AwaitedCopy }
		stopped = stopped || one.run != nil && slices.ContainsFunc(one.run.r.Stopped(), isStop)
	}
	if stopped {
		info, _ := c.nodes[n-1].run.r.LogInfo(1)
		end := info.End()
		if end.Damaged {
			end.Last = 0
		}
		c.apply(nil, func(t *mirror.Table) []mirror.Change {
			return t.Force(1, info.Member, end, t.Decision(1).Version)
		})
		time.Sleep(time.Minute)
	}
	return stopped
}

// restartDamaged is like restart, but the queue may stop.
func (c *logCluster) restartDamaged(damage func()) {
	time.Sleep(5 * time.Second) // the manifests catch up
	for _, n := range c.nodes {
		n.stop(false)
	}
	damage()
	time.Sleep(5 * time.Second)
	c.startAll()
	time.Sleep(time.Minute)
}

func (c *logCluster) awaitInSync() {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	if d := c.table.Decision(1); len(d.InSync) != 3 {
		c.Errorf("seed %d: the decision is %+v", c.seed, d)
	}
}

// edit lends f each file of a node that has a message, and the message's offset.
func (c *logCluster) edit(n mirror.NodeID, id int, f func(data []byte, at int)) {
	disk := c.nodes[n-1].disk
	for _, name := range disk.Names() {
		file, _ := disk.Open(name)
		size, _ := file.Size()
		data := make([]byte, size)
		file.ReadAt(data, 0)
		if at := bytes.Index(data, messageText(id)); at >= 0 {
			f(data, at)
			file.WriteAt(data, 0)
			file.Sync()
		}
		file.Close()
	}
}

// erase zeroes the records of the messages from from to to on a node, and the marks before them. The messages are in
// the active segment.
func (c *logCluster) erase(n mirror.NodeID, from, to int) {
	c.edit(n, to, func(data []byte, end int) {
		begin := 8 << 10
		if from > 1 {
			begin = bytes.Index(data, messageText(from-1)) + 16
		}
		clear(data[begin : end+16])
	})
}

// flip makes a message unreadable on some nodes.
func (c *logCluster) flip(id int, nodes ...mirror.NodeID) {
	for _, n := range nodes {
		c.edit(n, id, func(data []byte, at int) { data[at] ^= 1 })
	}
}

// readAll returns the ids of the readable messages of a log.
func readAll(log stream.Source) (ids []int) {
	for from := uint64(1); ; {
		result := make(chan []store.Message, 1)
		log.Read(from, math.MaxUint64, 1<<18, func(list []store.Message, _ error) { result <- list })
		list := <-result
		if len(list) == 0 {
			return ids
		}
		from = list[len(list)-1].Seq + 1
		ids = append(ids, takeIDs(list)...)
	}
}

// finish ends the cluster, and returns the ids in the leader's log.
func (c *logCluster) finish() (ids []int) {
	ids = readAll(c.leader())
	c.end(true)
	time.Sleep(time.Minute) // until all timers have fired
	return ids
}

// spans returns a text like "1-3 5".
func spans(ids []int) string {
	var parts []string
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] == ids[0]+n {
			n++
		}
		parts = append(parts, strings.TrimSuffix(fmt.Sprint(ids[0], "-", ids[n-1]), fmt.Sprint("-", ids[0])))
		ids = ids[n:]
	}
	return strings.Join(parts, " ")
}

// Each case has 30 messages. The first five are settled, and the leader has changed behind the messages 10 and 20.
func TestDamagedCopies(t *testing.T) {
	const whole = "itself; 6-30; ; 0"
	for _, tt := range []struct {
		name   string
		damage func(c *logCluster, past *storetest.Disk) // past is node 1 with 25 messages
		want   string                                    // who chooses; the log; the quarantine; losses at most
	}{
		{"one damaged copy", func(c *logCluster, _ *storetest.Disk) { c.erase(1, 19, 22) }, whole},
		{"each copy lacks other messages of one run", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 12, 14)
			c.erase(2, 14, 18)
			c.erase(3, 15, 19)
		}, whole},
		{"each copy lacks other messages", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 12, 14)
			c.erase(2, 15, 30) // with the settlements
			c.erase(3, 7, 12)
		}, whole},
		{"each copy has lost a mark", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 1, 7)
			c.erase(2, 9, 12)
			c.erase(3, 19, 22)
		}, whole},
		{"all copies lack one message", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 13, 15)
			c.erase(2, 15, 17)
			c.erase(3, 14, 16)
		}, "itself; 6-14 16-30; ; 1"},
		{"a message is readable only behind a lost mark", func(c *logCluster, _ *storetest.Disk) {
			c.flip(25, 1, 2)
			c.erase(3, 19, 22)
		}, whole},
		{"the oldest message of a damaged copy is readable only there", func(c *logCluster, _ *storetest.Disk) {
			c.flip(23, 1, 2)
			c.erase(3, 1, 22)
		}, whole},
		{"a message is readable only between two gaps", func(c *logCluster, _ *storetest.Disk) {
			c.flip(25, 1, 2)
			c.erase(3, 19, 24)
			c.erase(3, 26, 27)
		}, whole},
		{"the only intact copy is from a snapshot", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 19, 22)
			c.erase(3, 7, 30)
		}, "operator; 1-18 23-30; 1-25; 5"},
		{"the damaged copies are longer than the intact one", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 27, 27)
			c.erase(3, 28, 28)
		}, whole},
		{"the intact copy has what the longer ones lack", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 13, 14)
			c.erase(3, 14, 15)
		}, whole},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				for _, next := range []mirror.NodeID{2, 3} {
					c.publish(10, 16)
					c.handOver(next)
				}
				c.settle(1, 5)
				c.publish(5, 16)
				past := c.nodes[0].disk.Crash(1)
				c.publish(4, 16)
				c.publish(1, 16) // a mirror records a commit with its next entry
				c.restartDamaged(func() { tt.damage(c, past) })
				who := map[bool]string{false: "itself", true: "operator"}[c.choose(2)]
				c.awaitInSync()
				log := c.finish()
				slices.Sort(c.divergent)
				got := fmt.Sprintf("%s; %s; %s; %d", who, spans(log), spans(slices.Compact(c.divergent)), c.lost)
				if got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// A mark is damaged while its node runs. The scrubber writes it again, so that the next start has the right epochs.
func TestVerifyRepairsMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(2, 16)
		c.handOver(2)
		c.publish(2, 16)
		c.edit(1, 2, func(data []byte, at int) { clear(data[at+24 : at+64]) })
		c.nodes[0].run.r.Verify(1, mirror.Range{From: 1, To: 4}, 1<<20, func(*store.Message) {})
		c.publish(1, 16) // its commit syncs the mark
		s, report, err := store.Open(c.nodes[0].disk.Crash(1), "data", storeOptions())
		if err != nil {
			t.Fatal(err)
		}
		want := store.Span{From: 4, To: 3, ID: store.EntryID{Epoch: 2, Index: 3}}
		if marks, _ := s.Queue(1).Marks(); len(report.Damaged) > 0 || len(marks) != 1 || marks[0] != want {
			t.Errorf("a start finds the marks %+v, and the damage %+v", marks, report.Damaged)
		}
		s.Close()
		c.finish()
	})
}

// The former leader has uncommitted messages behind the first 10. The other copies have lost the mark of the next epoch
// and message 11. Their other records show that epoch, unless they have the format of cluster version 11.
func TestMirrorWithReplacedEntries(t *testing.T) {
	for _, format11 := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newLogCluster(t, 1)
			c.format11 = format11
			c.publish(10, 16)
			c.crashAhead(1, unconfirmedMessages(5))
			c.publish(10, 16)
			c.restartDamaged(func() {
				c.erase(2, 11, 11)
				c.erase(3, 11, 11)
			})
			if !c.choose(2) {
				t.Error("the queue has not stopped")
			}
			c.handOver(1)
			got := spans(c.finish())
			if got != "1-10 12-20" || c.lost == 0 || !slices.Contains(c.divergent, unconfirmed+15) {
				t.Errorf("the log has %s, with %d lost and %s divergent", got, c.lost, spans(c.divergent))
			}
		})
	}
}

// A copy in the format of cluster version 11 has lost a mark. It is rebuilt, and needs no operator.
func TestLostMarkInFormat11(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.format11 = true
		c.publish(10, 16)
		c.handOver(2)
		c.publish(10, 16)
		c.restart(func() { c.erase(1, 10, 11) })
		c.handOver(1)
		if got := spans(c.finish()); got != "1-20" || c.lost != 0 {
			t.Errorf("the log has %s, and %d messages are reported as lost", got, c.lost)
		}
	})
}

// No node can read message 5. The leader's loss record reaches a mirror like any entry, and later leaders find it.
func TestLossRecordOutlastsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		c.flip(5, 1, 2, 3)
		for range 2 { // the first attempt makes the leader write the record
			c.nodes[1].run.r.Repair(1, []uint64{5})
			time.Sleep(time.Second)
		}
		c.handOver(2)
		if got := spans(c.finish()); got != "1-4 6-10" || c.lost != 1 {
			t.Errorf("the log has %s, and %d messages are reported as lost", got, c.lost)
		}
	})
}
