package queue

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

func pass(milliseconds int) {
	time.Sleep(time.Duration(milliseconds) * time.Millisecond)
	synctest.Wait()
}

// Small publishes that a former leader keeps for the next one do not take a pooled buffer each.
func TestStreamCeasesInLittleMemory(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.paused.Store(true)
		n.submit(n.nodes[0], 100, 20)
		n.nodes[0].Follow(nil)
		if sent := &n.nodes[0].proxy.sent; !sent.at(sent.last()).msg.Dense() {
			t.Error("a message keeps a buffer of more than twice its size")
		}
	})
}

// Reads for which no node answers do not keep other consumers from chunks that are available.
func TestStreamReadsPastFailingReads(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.publish(blockReadsMax+1, 1, 20)
		var clients []*streamClient
		for offset := range int64(blockReadsMax + 1) {
			c := new(streamClient)
			c.Session, c.Prefetch, c.full = c, 100, true
			c.Args = c.Args.With(OffsetHeader, offset)
			n.nodes[1].Consume(&c.Consumer, func() {})
			clients = append(clients, c)
		}
		pass(3 * blockLife)
		n.copies[1].silent.Store(blockReadsMax)
		for _, c := range clients {
			c.full = false
		}
		n.nodes[1].Resume()
		pass(10 * rereadAfter)
		n.want("the last consumer", clients[blockReadsMax].offsets, "4")
		n.copies[1].silent.Store(0)
		pass(10 * rereadAfter)
		n.want("the first consumer", clients[0].offsets, "0-4")
	})
}

// A new leader cannot read its oldest chunk, and the node with another copy is down. Readers wait for that node.
func TestStreamKeepsOldestChunkWhileNoCopyAnswers(t *testing.T) {
	for _, chunks := range []int{1, 3} {
		withStreamNodes(t, func(n *streamNodes) {
			n.q = n.nodes[0]
			n.publish(chunks, 10, 20)
			n.copies[1].silent.Store(1)
			n.lead(1)
			pass(10 * LeaderTimeout)
			c := n.consume(n.nodes[1], 100, OffsetHeader, "first")
			n.want("meanwhile", c.offsets, "")
			n.copies[1].silent.Store(0)
			pass(10 * rereadAfter)
			n.want("offsets", c.offsets, fmt.Sprint("0-", 10*chunks-1))
			n.want("reported", n.skipped, "[]")
		})
	}
}

// The same after retention has cut the stream. The leader waits for one chunk, not for each number before that chunk.
func TestStreamAwaitsOldestChunkOfCutStream(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.limit(func(set *Settings) { set.MaxBytes = 2000 })
		n.publish(100, 10, 20)
		pass(LeaderTimeout)
		stats, _ := n.q.Stats()
		n.copies[1].silent.Store(stats.Stream.FirstChunk)
		n.lead(1)
		n.confirmed = nil
		n.submit(n.nodes[1], 1, 20)
		pass(3 * LeaderTimeout)
		n.want("confirmed", n.confirmed, "1000")
		n.copies[1].silent.Store(0)
	})
}

// A new leader's own repeats wait behind the empty chunk that follows a damaged one.
func TestStreamAnswersRepeatsWhenItCeases(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.nodes[1].Stats() // opens the conversation
		n.unanswered(1, 2)
		n.submit(n.nodes[0], 1, 20)
		synctest.Wait()
		n.flip(2, 20)
		n.lines[1][0].sever(true)
		n.paused.Store(true)
		n.lead(1)
		n.paused.Store(false)
		n.lead(2)
		n.want("confirmed", n.confirmed, "2 0-1")
	})
}

// The end of the damage is not the leader's next offset while this node knows of fewer chunks.
func TestStreamSkipsOnlyDamageOnLaggingCopy(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.publish(1, 10, 20)
		n.copies[1].committed.Store(1)
		c := n.consume(n.nodes[1], 10, OffsetHeader, "first")
		n.publish(2, 10, 20)
		n.flip(13, 20)
		n.copies[1].committed.Store(2)
		c.drain()
		pass(3 * tailDelay)
		n.want("offsets", c.offsets, "0-9 20-29")
		n.want("reported", n.skipped, "[10-19]")
	})
}

// A consumer that retention overtakes just after it has passed an unreadable chunk has met no further damage.
func TestStreamOvertakesAfterDamage(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.publish(2, 10, 20)
		n.flip(13, 20)
		c := n.consume(n.nodes[1], 1000, OffsetHeader, "first")
		n.copies[1].silent.Store(100)
		n.limit(func(set *Settings) { set.MaxBytes = 2000 })
		n.publish(10, 10, 20)
		n.copies[1].silent.Store(0)
		pass(10 * rereadAfter)
		n.want("offsets", c.offsets, "0-9 80-119")
		n.want("reported", n.skipped, "[10-19]")
	})
}

// Without a leader only a current copy can tell where the stream ends.
func TestStreamStartWithoutLeader(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.publish(3, 10, 20)
		n.copies[1].committed.Store(1)
		n.copies[2].committed.Store(3)
		n.copies[2].current.Store(true)
		for _, q := range n.nodes {
			q.Follow(nil)
		}
		first, next := n.consume(n.nodes[1], 100, OffsetHeader, "first"), n.consume(n.nodes[2], 100)
		n.want("from the beginning of a stale copy", first.offsets, "0-9")
		time.AfterFunc(3*surveyPatience, func() { n.lead(0) })
		late := new(streamClient)
		late.Session, late.Prefetch = late, 100
		n.want("error", n.nodes[1].Consume(&late.Consumer, func() {}), "<nil>")
		pass(5000)
		n.publish(1, 1, 20)
		pass(3 * tailDelay)
		n.want("from the end of a current copy", next.offsets, "30")
		n.want("from the end of a stale copy", late.offsets, "30")
	})
}

// Chunks that retention has removed do not pass for the lost beginning of a commit.
func TestStreamRecognisesRepeatsAfterCut(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.set.MaxBytes = 2000
		n.nodes[0].Set(n.set)
		n.submit(n.nodes[1], 1, 20)
		synctest.Wait()
		n.unanswered(1, 100)
		n.lines[1][0].sever(true)
		n.lead(2)
		n.want("confirmed", n.confirmed, "0-100")
		n.want("next offset", n.nodes[2].Look().Stream.Next, "101")
	})
}

// A producer that prune has removed while its publishes waited is listed until it has all their answers.
func TestProducerOutlastsLongWait(t *testing.T) {
	var p producers
	p.admit(0, 1, 1)
	p.admit(0, 1, 2)
	p.prune(producerLife)
	p.store(producerLife, &run{producer: 1, number: 1, n: 2})
	p.forget(1, 1)
	if !p.has(1, 2) || p.admit(producerLife, 1, 2) {
		t.Errorf("left: %v %v", p.list, p.states)
	}
}

type streamMover struct{ *streamRig }

func (streamMover) Origin() *store.Origin { return nil }

// A node that stops waits for the answers to its dead letters, so a leader that cannot commit has to refuse them.
func TestStreamRefusesLettersWhenItStops(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.paused.Store(true)
		m := amqp.Compose("", "s", &amqp.Properties{}, nil)
		defer m.Release(1)
		n.nodes[0].Post(PublishLetter(m, streamMover{n.streamRig}))
		pass(2 * LeaderTimeout)
		n.want("refused before", n.nacks, "")
		n.nodes[0].Halt()
		pass(5 * HaltTimeout)
		n.want("refused", n.nacks, "0")
	})
}

// A slow connection has room for a stream only during its turns, and a block does not stay from one to the next.
func TestStreamUsesRareTurns(t *testing.T) {
	withStream(t, func(r *streamRig) {
		c := r.consume(r.q, 100)
		c.full = true
		r.publish(1, 10, 20)
		pass(3 * blockLife)
		c.called = true
		r.q.Submit([]Event{Resumed(turnEnd{c}, 1)})
		synctest.Wait()
		r.want("offsets", c.offsets, "0-9")
	})
}

// turnEnd takes a client's room away when the stream has answered its call.
type turnEnd struct{ *streamClient }

func (e turnEnd) Confirmed([]uint64, bool) { e.called = false }

// Consumers do not wait for the time by which the clock was set back.
func TestStreamAfterClockWasSetBack(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[0]
		n.publish(1, 10, 20)
		n.copies[1].committed.Store(1) // and it gets no more
		c := n.consume(n.nodes[1], 100)
		n.nodes[1].do(inTurn, func(now int64) {
			st, before := n.nodes[1].stream(), now+time.Hour.Milliseconds()
			st.cache.retryAt, st.contact.pendingAt = before+rereadAfter, before+tailDelay
		})
		n.publish(1, 10, 20)
		pass(3 * tailDelay)
		n.want("offsets", c.offsets, "10-19")
	})
}

// One read has many chunks if they are well compressed, and its block stays in the cache whatever its size.
func TestStreamBoundsUnpackedChunks(t *testing.T) {
	const size, chunks = 2 << 20, 30
	be := binary.BigEndian
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	z.Write(append(be.AppendUint32(nil, size), make([]byte, size)...))
	z.Close()
	item := be.AppendUint32(be.AppendUint16(append(make([]byte, 8), 0x80|byte(chunk.Gzip)<<4), 1), 4+size)
	item = append(be.AppendUint32(item, uint32(packed.Len())), packed.Bytes()...)
	withStream(t, func(r *streamRig) {
		for range chunks {
			buf := amqp.NewBuffer(len(item))
			batch := &Batch{Items: append(buf.Bytes()[:0], item...)}
			r.q.Submit([]Event{new(CommandEncoder).Publish(buf, batch, nil, 0)})
			buf.Release(1)
		}
		synctest.Wait()
		c := r.consume(r.q, chunks-1, OffsetHeader, "first")
		r.want("delivered", c.offsets, "0-28")
		if used := r.cache.Used(); used > blocksBytesMax+2*size {
			t.Errorf("the cache has %d bytes", used)
		}
	})
}
