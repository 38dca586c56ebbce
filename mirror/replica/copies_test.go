package replica

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A streamCluster is a cluster of four with a stream of five chunks. Node 1 leads, 2 and 3 are mirrors, and 4 has no
// copy.
type streamCluster struct{ *crowd }

func onNodes(nodes ...mirror.NodeID) *mirror.Policy {
	return &mirror.Policy{Mode: mirror.Nodes, Nodes: nodes, Stream: true}
}

func chunkText(seq uint64) []byte { return fmt.Appendf(nil, "the message of chunk %d", seq) }

func newStreamCluster(t *testing.T) streamCluster {
	s := streamCluster{newCrowd(t, 1, mirror.Disk, mirror.Disk, mirror.Disk, mirror.Disk)}
	s.host = func(n *node) Host { return &proxyHost{testHost: &testHost{s.crowd, n}} }
	s.begin()
	go s.relink()
	s.create(1, onNodes(1, 2, 3), 1)
	for seq := range uint64(5) {
		time.Sleep(time.Second)
		s.publish(seq + 1)
	}
	time.Sleep(time.Second)
	return s
}

// publish publishes the message of a chunk on node 1.
func (s streamCluster) publish(seq uint64) {
	m := amqp.Compose("", "q", &amqp.Properties{}, chunkText(seq))
	s.nodes[0].run.proxyHost.stream.Submit([]queue.Event{queue.Publish(m, nil, 0)})
	m.Release(1)
}

// damage flips a bit of a chunk on some nodes.
func (s streamCluster) damage(seq uint64, nodes ...mirror.NodeID) {
	s.damaged.Store(true)
	for _, n := range nodes {
		disk, flips := s.nodes[n-1].disk, 0
		for _, name := range disk.Names() {
			f, err := disk.Open(name)
			if err != nil {
				s.Fatal(err)
			}
			data := make([]byte, 1<<16)
			f.ReadAt(data, 0) // the file may be shorter
			f.Close()
			if at := bytes.Index(data, chunkText(seq)); at >= 0 {
				disk.Flip(name, 8*int64(at))
				flips++
			}
		}
		if flips == 0 {
			s.Fatalf("node %d does not have chunk %d", n, seq)
		}
	}
}

// remove takes chunks out of the logs of some nodes, as retention does, and the store with damaged records.
func (s streamCluster) remove(from, to mirror.Index, nodes ...mirror.NodeID) {
	for _, n := range nodes {
		p := s.nodes[n-1].run.r.findOrCreate(1)
		p.call(func() { p.local.settle(mirror.Range{From: from, To: to}) })
	}
}

// silence holds back the frames of some nodes to another one, without breaking their links.
func (s streamCluster) silence(to mirror.NodeID, nodes ...mirror.NodeID) {
	for _, n := range nodes {
		s.wires[[2]mirror.NodeID{n, to}].hold(true)
	}
}

func (s streamCluster) move(nodes ...mirror.NodeID) {
	s.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, onNodes(nodes...)) })
	time.Sleep(5 * time.Second)
}

// powerCut restarts all nodes with a chunk damaged on node 1, which then leads again.
func (s streamCluster) powerCut(seq uint64) {
	for _, n := range slices.Backward(s.nodes) {
		n.stop(false)
	}
	s.damage(seq, 1)
	time.Sleep(5 * time.Second)
	s.startAll()
	time.Sleep(5 * time.Second)
	for _, n := range s.nodes[1:] {
		n.run.r.HandOver(1, 1)
	}
	time.Sleep(5 * time.Second)
	if !s.nodes[0].run.r.findOrCreate(1).leads.Load() {
		s.Error("node 1 does not lead")
	}
}

// read reads the chunks from 1 to last on a node. It returns their numbers, "-n" for a loss record, and the
// error that has ended the reading.
func (s streamCluster) read(n mirror.NodeID, last uint64) (got []string) {
	c, _ := s.nodes[n-1].run.r.Copies(1)
	for from := uint64(1); from <= last; {
		done := make(chan struct{})
		c.Read(from, last, 1<<20, func(list []store.Message, err error) {
			defer close(done)
			defer store.ReleaseAll(list)
			from = last + 1
			if err != nil {
				got = append(got, err.Error())
			}
			for _, m := range list {
				from = m.Seq + 1
				switch {
				case m.Kind == store.KindLoss:
					got = append(got, fmt.Sprint("-", m.Seq))
				case bytes.HasSuffix(m.Body, chunkText(m.Seq)):
					got = append(got, fmt.Sprint(m.Seq))
				default:
					got = append(got, string(m.Body))
				}
			}
		})
		<-done
	}
	return got
}

// The first write of a new copy fails, and a read comes before the replica hears of the failure. The forgotten chunks
// do not pass for chunks that retention has removed.
func TestReadWhileNewCopyFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStreamCluster(t)
		n, fail, resume, got := s.nodes[3], make(chan struct{}), make(chan struct{}), make(chan []string)
		n.disk.Hook(func(op storetest.Op) error {
			if op.Kind != "write" {
				return nil
			}
			<-fail
			return storetest.ErrInjected
		})
		s.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(1, onNodes(1, 2, 3, 4)) })
		time.Sleep(100 * time.Millisecond)
		go n.run.r.findOrCreate(1).call(func() { <-resume })
		synctest.Wait()
		go func() { got <- s.read(4, 4) }()
		synctest.Wait()
		close(fail)
		synctest.Wait()
		close(resume)
		if got := fmt.Sprint(<-got); got != "[1 2 3 4]" {
			t.Errorf("the reader gets the chunks %s", got)
		}
		n.disk.Hook(nil)
		s.end(false)
		time.Sleep(time.Minute) // until all timers have fired
	})
}

func TestCopies(t *testing.T) {
	const all, unavailable = "[1 2 3 4 5]", "replica: no node with the entry answers"
	for _, tt := range []struct {
		name  string
		fault func(streamCluster)
		on    mirror.NodeID
		last  uint64
		want  string
	}{
		{"a mirror needs no other node", func(s streamCluster) { s.silence(2, 1, 3) }, 2, 5, all},
		{"a node without a copy fetches", func(streamCluster) {}, 4, 5, all},
		{"silent nodes are passed over", func(s streamCluster) { s.silence(4, 1, 2) }, 4, 5, all},
		{"all are silent", func(s streamCluster) { s.silence(4, 1, 2, 3) }, 4, 5, "[" + unavailable + "]"},
		{"a link breaks during the fetch", func(s streamCluster) {
			s.silence(4, 1)
			time.AfterFunc(time.Millisecond, func() { s.unlink(s.nodes[0], s.nodes[3]) })
		}, 4, 5, all},
		{"uncommitted entries are no hole", func(streamCluster) {}, 4, 6, "[1 2 3 4 5 " + unavailable + "]"},
		{"retention leaves no hole", func(s streamCluster) { s.remove(1, 2, 1, 2, 3) }, 4, 5, "[3 4 5]"},
		{"the leader's copy is damaged", func(s streamCluster) { s.damage(1, 1); s.damage(5, 1) }, 1, 5, all},
		{"each copy is damaged in other places", func(s streamCluster) {
			s.damage(2, 1, 2)
			s.damage(3, 1, 3)
			s.damage(4, 2, 3)
		}, 4, 5, all},
		{"all copies are damaged", func(s streamCluster) {
			s.damage(3, 1, 2, 3)
			s.read(2, 5) // the leader decides
			time.Sleep(time.Second)
		}, 2, 5, "[1 2 -3 4 5]"},
		{"a silent node may have the chunk", func(s streamCluster) {
			s.damage(3, 1, 2)
			s.silence(2, 3)
			s.silence(1, 3)
		}, 2, 5, "[1 2 " + unavailable + "]"},
		{"a node that is down and out of sync may have the chunk", func(s streamCluster) {
			s.nodes[2].stop(true)
			time.Sleep(time.Minute)
			s.damage(3, 1, 2)
		}, 4, 5, "[1 2 " + unavailable + "]"},
		{"a mirror that was away follows retention", func(s streamCluster) {
			s.remove(1, 2, 1)
			s.unlink(s.nodes[0], s.nodes[1])
			time.Sleep(5 * time.Second)
		}, 2, 5, "[3 4 5]"},
		{"the leader starts with a damaged first chunk", func(s streamCluster) { s.powerCut(1) }, 2, 5, all},
		{"the leader starts with a damaged chunk", func(s streamCluster) { s.powerCut(3) }, 1, 5, all},
		{"a mirror that starts with a damaged chunk gets it again", func(s streamCluster) {
			s.nodes[1].stop(false)
			s.damage(3, 2)
			s.nodes[1].start()
			time.Sleep(5 * time.Second)
			s.silence(2, 1, 3)
		}, 2, 5, all},
		{"a new mirror gets the chunks that are damaged on the leader", func(s streamCluster) {
			s.damage(1, 1)
			s.damage(3, 1)
			s.damage(5, 1)
			s.move(1, 2, 3, 4)
			s.move(4)
		}, 4, 5, all},
		{"a new mirror does without a chunk that is damaged everywhere", func(s streamCluster) {
			s.damage(3, 1, 2, 3)
			s.move(1, 2, 3, 4)
		}, 4, 5, "[1 2 -3 4 5]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStreamCluster(t)
				tt.fault(s)
				if got := fmt.Sprint(s.read(tt.on, tt.last)); got != tt.want {
					t.Errorf("node %d reads %s, want %s", tt.on, got, tt.want)
				}
				s.end(true)
				time.Sleep(time.Minute)
			})
		})
	}
}

// A copy is current only while it is in sync.
func TestCurrentCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStreamCluster(t)
		want := func(when string, n mirror.NodeID, want bool) {
			if c, _ := s.nodes[n-1].run.r.Copies(1); c.Current() != want {
				t.Errorf("%s the copy on node %d is current: %t", when, n, !want)
			}
		}
		want("at first", 2, true)
		want("at first", 4, false)
		s.silence(3, 1)
		s.publish(6)
		time.Sleep(time.Minute)
		want("without the last chunk", 3, false)
		s.end(true)
		time.Sleep(time.Minute)
	})
}

// sent is a Net that keeps the frames.
type sent struct{ frames [][]byte }

func (s *sent) Send(_ mirror.NodeID, f amqp.NodeFrame) error {
	s.frames = append(s.frames, slices.Concat(f.Parts...))
	return nil
}

func (*sent) Room(mirror.NodeID) <-chan struct{} { return closed }

// No frame about a fetch causes a panic. A request is malformed or gets a well-formed answer, and an answer gives its
// fetch only consecutive entries, from the first that the other node has.
func FuzzFetchFrames(f *testing.F) {
	entry := func(prev, seq uint64) []byte {
		return appendEntry(nil, prev, &store.Message{Seq: seq, Body: []byte("x")})
	}
	f.Add(amqp.AppendUvarints(nil, 1, 7, 3, 9, 1000))
	f.Add(slices.Concat(amqp.AppendUvarints(nil, 1, 3, 9), entry(0, 3), entry(3, 4), entry(4, 6)))
	f.Add(slices.Concat(amqp.AppendUvarints(nil, 1, 3, 9), entry(0, 5)))
	f.Add(amqp.AppendUvarints(nil, 1, 10, 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		var net sent
		r := New(Options{Net: &net, Log: slog.New(slog.DiscardHandler)})
		if r.serveFetch(2, b) == nil {
			if len(net.frames) != 1 || net.frames[0][0] != responseFrame ||
				r.fetched(2, net.frames[0][1:], new(amqp.Buffer)) != nil {
				t.Fatalf("the answer is %x", net.frames)
			}
		}
		net.frames = nil
		if r.serveRepair(2, b) == nil && len(net.frames) != 1 {
			t.Fatalf("the answer to a repair is %x", net.frames)
		}
		answers := make(chan fetchResponse, 1)
		r.fetches.waiting = map[uint64]chan fetchResponse{1: answers}
		if err := r.fetched(2, b, new(amqp.Buffer)); err != nil || len(answers) == 0 {
			return
		}
		x, calls := <-answers, 0
		one := fetch{from: 3, to: 9, done: func(list []store.Message, err error) {
			calls++
			for i, m := range list {
				if m.Seq != max(3, x.first)+uint64(i) || m.Seq > x.last {
					t.Errorf("entry %d of %+v is %d", i, x, m.Seq)
				}
			}
			store.ReleaseAll(list)
		}}
		if ended := one.take(x); ended != (calls == 1) {
			t.Errorf("after %+v the fetch is %+v, has ended: %v, and has reported %d times", x, one, ended, calls)
		}
	})
}
