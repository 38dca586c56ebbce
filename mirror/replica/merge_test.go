package replica

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A logCluster has three nodes with one mirrored log, which a test uses in place of a queue.
type logCluster struct {
	*crowd

	mu       sync.Mutex // guards the fields below
	storage  queue.Storage
	log      queue.Log
	salvaged []int
	inDoubt  []int
	lost     int
}

func newLogCluster(t testing.TB, seed uint64) *logCluster {
	return newLogClusterOf(t, seed, &mirror.Policy{Mode: mirror.All})
}

func newLogClusterOf(t testing.TB, seed uint64, policy *mirror.Policy) *logCluster {
	c := &logCluster{crowd: newCrowd(t, seed, mirror.Disk, mirror.Disk, mirror.Disk)}
	c.host = func(*node) Host { return c }
	c.report = func(_ *process, i Incident) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if i.Kind == Lost {
			c.lost += i.Messages
		}
	}
	c.salvage = func(_ mirror.GroupID, inDoubt bool, next func() ([]store.Message, error)) error {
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
				if inDoubt {
					c.inDoubt = append(c.inDoubt, ids...)
				} else {
					c.salvaged = append(c.salvaged, ids...)
				}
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.storage, c.log = st, st.Open()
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
	release(list)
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
	time.Sleep(5 * time.Second) // the manifests catch up
	for _, n := range c.nodes {
		n.stop(false)
	}
	damage()
	time.Sleep(5 * time.Second)
	c.startAll()
	time.Sleep(time.Minute)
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
func TestMerge(t *testing.T) {
	for _, tt := range []struct {
		name          string
		damage        func(c *logCluster, past *storetest.Disk) // past is node 1 with 25 messages
		log, salvaged string
		lost          int // as reported, an upper bound
	}{
		{"one damaged copy", func(c *logCluster, _ *storetest.Disk) { c.erase(1, 19, 22) }, "6-30", "", 0},
		{"each copy lacks other messages", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 12, 14)
			c.erase(2, 15, 30) // with the settlements
			c.erase(3, 7, 12)
		}, "6 13-19 21-30", "20 7-11 1-5 12", 6},
		{"each copy has lost a mark", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 1, 7)
			c.erase(2, 9, 12)
			c.erase(3, 19, 22)
		}, "6-8 13-19 21-30", "20 9-12", 3},
		{"all copies lack one message", func(c *logCluster, _ *storetest.Disk) {
			c.erase(1, 13, 15)
			c.erase(2, 15, 17)
			c.erase(3, 14, 16)
		}, "6-14 18-30", "16-17", 1},
		{"a message is readable only behind a lost mark", func(c *logCluster, _ *storetest.Disk) {
			c.flip(25, 1, 2)
			c.erase(3, 19, 22)
		}, "6-30", "", 0},
		{"the oldest message of a damaged copy is readable only there", func(c *logCluster, _ *storetest.Disk) {
			c.flip(23, 1, 2)
			c.erase(3, 1, 22)
		}, "6-30", "", 0},
		{"a message is readable only between two gaps", func(c *logCluster, _ *storetest.Disk) {
			c.flip(25, 1, 2)
			c.erase(3, 19, 24)
			c.erase(3, 26, 27)
		}, "6-24 26-30", "25", 1},
		{"the only intact copy is from a snapshot", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 19, 22)
			c.erase(3, 7, 30)
		}, "1-18 23-30", "19-22", 3},
		{"the damaged copies are longer than the intact one", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 27, 27)
			c.erase(3, 28, 28)
		}, "6-26 28-30", "27", 0},
		{"the intact copy has what the longer ones lack", func(c *logCluster, past *storetest.Disk) {
			c.nodes[0].disk = past
			c.erase(2, 13, 14)
			c.erase(3, 14, 15)
		}, "6-30", "", 0},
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
				c.restart(func() { tt.damage(c, past) })
				got := fmt.Sprintf("%q, %q, %d", spans(c.finish()), spans(c.salvaged), c.lost)
				if want := fmt.Sprintf("%q, %q, %d", tt.log, tt.salvaged, tt.lost); got != want {
					t.Errorf("log, salvaged and lost are %s, want %s", got, want)
				}
			})
		})
	}
}

// A damaged leader drops the records that may refer to messages by their indexes, whichever copy can read them. The
// references are 5 and 15. They are in a sealed segment, because a start finds a damaged one missing in the active one.
func TestMergeDropsReferences(t *testing.T) {
	long.SkipIfShort(t)
	for name, unreadable := range map[string][]int{
		"readable":              nil,
		"repaired by the merge": {15},
		"repaired by its index": {5}, // its neighbours are settled, so the merge cannot place it
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.publish(4, 16)
				c.publishReferences(1, 16)
				c.publish(9, 16)
				c.publishReferences(1, 16)
				c.publish(5, 300_000)
				c.settle(4, 4)
				c.settle(6, 6)
				c.publish(19, 16)
				c.publish(1, 16)
				c.restart(func() {
					c.erase(1, 24, 25) // one of the two copies with the fewest messages leads
					c.erase(2, 24, 25)
					c.erase(3, 32, 32)
					for _, id := range unreadable {
						c.flip(id, 1, 2)
					}
				})
				log, salvaged := spans(c.finish()), spans(c.salvaged)
				if log != "1-3 7-14 16-23 26-40" || salvaged != "24-25" {
					t.Errorf("the log has %s, and %s are salvaged", log, salvaged)
				}
			})
		})
	}
}

// The log of a subscription has only references. They refer to the messages of another log, so they stay.
func TestMergeKeepsLogOfReferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publishRecords(store.KindProgress, 5, 300_000)
		c.publishRecords(store.KindProgress, 10, 16)
		c.restart(func() {
			c.erase(1, 10, 11)
			c.erase(2, 10, 11)
			c.erase(3, 10, 10)
			c.flip(2, 1, 2)
		})
		if log := spans(c.finish()); log != "1-9 12-15" {
			t.Errorf("the log has %s", log)
		}
	})
}

// Two copies come back from snapshots with 10 of 20 messages, and are a majority. The third is damaged, and shows what
// they lack.
func TestMergeOfLongerMirror(t *testing.T) {
	for name, tt := range map[string]struct {
		next     mirror.NodeID // leads after the snapshot
		erased   []int
		salvaged string
	}{
		"by an intact mark":            {3, []int{3}, "11-20"},
		"by its contents":              {2, []int{3}, "11-20"},
		"by its intact beginning":      {2, []int{14}, "11-13 15-20"},
		"by the contents between gaps": {2, []int{3, 14}, "11-13 15-20"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.handOver(2)
				c.publish(10, 16)
				past := c.nodes[1].disk.Crash(1)
				c.handOver(tt.next)
				c.publish(9, 16)
				c.publish(1, 16)
				time.Sleep(5 * time.Second)
				for _, n := range c.nodes {
					n.stop(false)
				}
				c.nodes[1].disk, c.nodes[2].disk = past, past.Crash(1)
				for _, id := range tt.erased {
					c.erase(1, id, id)
				}
				time.Sleep(5 * time.Second)
				c.startAll()
				time.Sleep(time.Minute)
				if log, salvaged := spans(c.finish()), spans(c.salvaged); log != "1-10" || salvaged != tt.salvaged {
					t.Errorf("the log has %s, and %s are salvaged", log, salvaged)
				}
			})
		})
	}
}

// A copy that is damaged and outdated does not bring back the messages that were settled meanwhile, although it seems
// to be ahead.
func TestOutdatedCopyIsNotMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		c.handOver(2)
		c.publish(5, 16)
		leader := c.nodes[1].run.r.findOrCreate(1)
		leader.call(leader.local.indexMap.WriteFailed) // the next entry gets a mark of its epoch, on the leader only
		c.publish(9, 16)
		c.publish(1, 16)
		time.Sleep(5 * time.Second)
		c.nodes[0].stop(false)
		c.erase(1, 9, 11)
		time.Sleep(5 * time.Second)
		c.settle(15, 25)
		c.nodes[0].start()
		time.Sleep(time.Minute)
		if log, salvaged := spans(c.finish()), spans(c.salvaged); log != "1-14" || salvaged != "" {
			t.Errorf("the log has %s, and %s are salvaged", log, salvaged)
		}
	})
}

// A mark is damaged while its node runs. The scrubber writes it again, so that the next start has the right epochs.
func TestVerifyRepairsMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(2, 16)
		c.handOver(2)
		c.publish(2, 16)
		c.edit(1, 2, func(data []byte, at int) { clear(data[at+16 : at+64]) })
		c.nodes[0].run.r.Verify(1, mirror.Range{From: 1, To: 4}, 1<<20, func(*store.Message) {})
		c.publish(1, 16) // its commit syncs the mark
		s, report, err := store.Open(c.nodes[0].disk.Crash(1), "data", storeOptions())
		if err != nil {
			t.Fatal(err)
		}
		want := store.Mark{Seq: 3, Value: 3, Count: 2}
		if marks := s.Queue(1).Marks(); len(report.Damaged) > 0 || len(marks) != 1 || marks[0] != want {
			t.Errorf("a start finds the marks %+v, and the damage %+v", marks, report.Damaged)
		}
		s.Close()
		c.finish()
	})
}

// The copies in sync have lost their marks, so the only intact copy seems to be ahead. Its messages are salvaged once.
func TestMergeOfMirrorOutOfSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		c.handOver(2)
		c.publish(9, 16)
		c.publish(1, 16)
		c.nodes[0].stop(true)
		time.Sleep(5 * time.Second)
		c.publish(10, 16)
		c.restart(func() {
			c.erase(2, 1, 14)
			c.erase(3, 1, 14)
		})
		if log, salvaged := spans(c.finish()), spans(c.salvaged); log != "15-30" || salvaged != "1-14" {
			t.Errorf("the log has %s, and %s are salvaged", log, salvaged)
		}
	})
}

// The former leader has uncommitted messages behind the first 10. The other copies have lost the mark of the next epoch
// and message 11, so by their epochs all logs are the same.
func TestMirrorWithReplacedEntries(t *testing.T) {
	for name, tt := range map[string]struct {
		uncommitted int
		salvaged    string
	}{
		"in place of missing entries":  {2, "100011-100012"},
		"in place of readable entries": {5, "100011-100015"},
		"beyond the end":               {15, "100011-100025"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.publish(10, 16)
				c.crashAhead(1, unconfirmedMessages(tt.uncommitted))
				c.publish(10, 16)
				c.restart(func() {
					c.erase(2, 11, 11)
					c.erase(3, 11, 11)
				})
				c.handOver(1)
				want := "log 1-10 12-20; salvaged " + tt.salvaged + "; in doubt "
				if got := c.outcome(); got != want || c.lost == 0 {
					t.Errorf("got %q, and %d messages reported as lost; want %q and a report", got, c.lost, want)
				}
			})
		})
	}
}

// A crash must leave either the report of a loss, or the missing numbers from which the next start makes the report.
func TestLossIsGivenUpAfterItsReportIsSaved(t *testing.T) {
	for name, policy := range map[string]*mirror.Policy{"mirrors": {Mode: mirror.All}, "one copy": {}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogClusterOf(t, 1, policy)
				c.mu.Lock()
				log := c.log // leader wants a shared log
				c.mu.Unlock()
				for range 3 {
					appendMessage(log, 16)
					log.Submit()
					time.Sleep(5 * time.Second)
				}
				var saved []string
				c.syncing = func(p *process) {
					time.Sleep(time.Second)
					c.mu.Lock()
					defer c.mu.Unlock()
					saved = append(saved, fmt.Sprint(c.lost, p.store.Queue(1).Missing()))
				}
				for _, n := range c.nodes {
					n.stop(false)
					c.erase(n.id, 2, 2)
				}
				c.startAll()
				time.Sleep(time.Minute)
				left := c.nodes[0].run.store.Queue(1).Missing()
				c.end(true)
				time.Sleep(time.Minute)
				if got, want := fmt.Sprint(saved, left), "[1 [{2 2}]] []"; got != want {
					t.Errorf("lost and missing at the save, and missing afterwards: %s, want %s", got, want)
				}
			})
		})
	}
}
