package stream_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A batchSpec describes a record batch. The body of each record is its sequence number, padded with blanks.
type batchSpec struct {
	id       int64 // 0: the producer is not idempotent
	epoch    uint16
	sequence uint32
	count    int
	size     int     // of a body
	times    []int64 // of the first records
	user     string
	strict   bool
}

// A batchProducer keeps the answers to its batches: an offset, "nack", "gap" or "fenced"; "?" before the answer.
type batchProducer struct {
	mu      sync.Mutex // guards the fields below
	results []string
	answers []string
}

func (p *batchProducer) Result(seq, offset uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.results[seq] = fmt.Sprint(offset)
}

func (p *batchProducer) Confirmed(seqs []uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, seq := range seqs {
		p.answers[seq] = "nack"
		if ok {
			p.answers[seq] = p.results[seq]
		}
	}
}

func (p *batchProducer) Refused(seq uint64, why queue.Refusal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers[seq] = map[queue.Refusal]string{stream.OutOfOrder: "gap", stream.OldEpoch: "fenced"}[why]
}

// String waits for the effects of the batches, and returns their answers.
func (p *batchProducer) String() string {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprint(p.answers)
}

func (s *batchSpec) encode() []byte {
	const atProducer = 43
	w := recordbatch.Begin(nil, 0)
	for i := range s.count {
		r := recordbatch.Record{Delta: i, Value: fmt.Appendf(nil, "%-*d", s.size, int(s.sequence)+i)}
		if i < len(s.times) {
			r.Time = s.times[i]
		}
		w.Add(&r)
	}
	data, be := w.End(uint64(s.count)), binary.BigEndian
	if s.id != 0 { // a stream does not look at the checksum
		be.AppendUint32(be.AppendUint16(be.AppendUint64(data[:atProducer], uint64(s.id)), s.epoch), s.sequence)
	}
	return data
}

// sendBatches submits batches to q at once, and waits for the effects.
func sendBatches(q *queue.Queue, specs ...batchSpec) *batchProducer {
	p := new(batchProducer)
	var events []queue.Event
	for i, s := range specs {
		p.results, p.answers = append(p.results, "no result"), append(p.answers, "?")
		data := s.encode()
		buf := amqp.TightBuffer(len(data))
		defer buf.Release(1)
		b := stream.RecordBatch{Batch: append(buf.Bytes()[:0], data...), Unpacked: len(data)}
		b.User, b.Strict = s.user, s.strict
		events = append(events, new(stream.CommandEncoder).Produce(buf, &b, p, uint64(i)))
	}
	q.Submit(events)
	synctest.Wait()
	return p
}

// pair returns a batch of two records from producer 1.
func pair(epoch uint16, sequence uint32) batchSpec {
	return batchSpec{id: 1, epoch: epoch, sequence: sequence, count: 2}
}

// The answers are the same whether the earlier batches are uncommitted, in memory, or only in the log.
func TestProduceAppliesKafkasRules(t *testing.T) {
	type list = []batchSpec
	for _, tt := range []struct {
		name    string
		batches list
		want    string
	}{
		{"no idempotence", list{{count: 2}, {count: 2}, {count: 1}}, "[0 2 4]"},
		{"repeat", list{pair(0, 0), pair(0, 2), pair(0, 0), pair(0, 2), pair(0, 4)}, "[0 2 0 2 4]"},
		{"five batches", list{
			pair(0, 0), pair(0, 2), pair(0, 4), pair(0, 6), pair(0, 8), pair(0, 10), pair(0, 2), pair(0, 0),
		}, "[0 2 4 6 8 10 2 gap]"},
		{"gap", list{pair(0, 0), pair(0, 4), pair(0, 1), pair(0, 2)}, "[0 gap gap 2]"},
		{"repeat of another size", list{pair(0, 0), {id: 1, count: 3}}, "[0 gap]"},
		{"epochs", list{pair(1, 0), pair(0, 2), pair(2, 2), pair(2, 0), pair(1, 0)}, "[0 fenced gap 2 fenced]"},
		{"wrap", list{pair(0, math.MaxInt32), pair(0, 0), pair(0, 1)}, "[0 gap 2]"},
		{"strict", list{{id: 1, sequence: 2, count: 2, strict: true}, {id: 1, count: 2, strict: true}}, "[gap 0]"},
		{"another user", list{pair(0, 0), {id: 1, count: 2, user: "bob"}, pair(0, 0)}, "[0 2 0]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queuetest.Run(t, func(r *queuetest.Rig) {
				r.Want("at once", sendBatches(r.Queue, tt.batches...), tt.want)
			})
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				n.Want("through a proxy", sendBatches(n.Nodes[1], tt.batches...), tt.want)
			})
			for _, restart := range []bool{false, true} {
				queuetest.Run(t, func(r *queuetest.Rig) {
					var got []string
					for _, b := range tt.batches {
						got = append(got, sendBatches(r.Queue, b).answers...)
						if restart {
							r.Restart()
						}
					}
					r.Want(fmt.Sprint("one by one, with restarts: ", restart), got, tt.want)
				})
			}
		})
	}
}

func TestProducerOutlivesItsChunks(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Change(func(s *queue.Settings) { s.MaxBytes = 100_000 })
		sendBatches(r.Queue, pair(0, 0), pair(0, 2))
		r.Publish(100, 1, 50_000)
		pass(60_000)
		r.Restart()
		if e, err := stream.Of(r.Queue).Extent(patient(r.T)); err != nil || e.First < 4 {
			t.Fatalf("retention has left %+v, %v", e, err)
		}
		r.Want("answers", sendBatches(r.Queue, pair(0, 2), pair(0, 6), pair(0, 4)), "[2 gap 104]")
	})
}

func TestGreediestUserLosesProducers(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		sendBatches(r.Queue, pair(0, 0))
		pass(1000)
		flood := make([]batchSpec, 5000)
		for i := range flood {
			flood[i] = batchSpec{id: int64(i + 1), count: 1, user: "greedy"}
		}
		sendBatches(r.Queue, flood[0])
		pass(1000)
		sendBatches(r.Queue, flood[1:]...)
		r.Want("repeats", sendBatches(r.Queue, pair(0, 0), flood[0]), "[0 5002]")
		r.Want("reported", r.Reached(queue.LimitOfQueue), "true")
	})
}

// A batch must not overtake an earlier batch that the disk has refused.
func TestProduceKeepsTheOrderWhenTheDiskFails(t *testing.T) {
	for _, before := range []uint32{0, 2} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			if before > 0 {
				sendBatches(r.Queue, pair(0, 0))
			}
			first, second, hangs := pair(0, before), pair(0, before+2), make(chan struct{})
			r.Disk.Hook(func(storetest.Op) error { <-hangs; return storetest.ErrInjected })
			appended, waiting := sendBatches(r.Queue, first), sendBatches(r.Queue, first, second)
			close(hangs)
			r.Want("appended", appended, "[nack]")
			r.Disk.Hook(nil)
			pass(10_000)
			r.Want("waiting", waiting, "[nack nack]")
			r.Want("overtaking", sendBatches(r.Queue, second), "[gap]")
			sendBatches(r.Queue, first, second)
			r.Want("records", r.ConsumeAll().Numbers, fmt.Sprint("0-", before+3))
		})
	}
}

// The leader has stored the batches, but its answers are lost. next is the leader afterwards.
func TestProduceResultSurvivesLostAnswers(t *testing.T) {
	for next := range 3 {
		for _, id := range []int64{0, 1} {
			t.Run(fmt.Sprint("leader ", next, ", producer ", id), func(t *testing.T) {
				queuetest.RunCluster(t, func(n *queuetest.Cluster) {
					sendBatches(n.Nodes[1], batchSpec{id: id, count: 3})
					l := n.Links[1][0]
					l.Delay()
					p := sendBatches(n.Nodes[1], batchSpec{id: id, sequence: 3, count: 2},
						batchSpec{id: 9, sequence: 1, count: 1, strict: true}, batchSpec{id: id, sequence: 5, count: 2})
					l.Move(0, 100)
					n.Want("answers at first", p, "[? ? ?]")
					l.Slow = false
					l.Sever(next != 0)
					if next != 0 {
						n.Lead(next)
					}
					time.Sleep(time.Second)
					n.Want("answers", p, "[3 gap 5]")
					n.Want("records", n.Consume(n.Nodes[2], 100, queue.OffsetHeader, "first").Numbers, "0-6")
				})
			})
		}
	}
}
