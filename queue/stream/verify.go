package stream

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/verified"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A stream reads the first copy of a duplicate before it confirms the duplicate. The answer waits in a pending chunk,
// and no waiting chunk is appended during the read. If the first copy is lost, the duplicate's messages go into a new
// chunk in front of the waiting chunks. So they are committed before the answer, and answers keep their order.

// A verification is the state of these reads.
type verification struct {
	sealed  int             // the first waiting chunks, which the reads cover; nothing is added to their entries
	running bool            // a goroutine reads, and owns cache
	cache   *verified.Cache // of offsets; nil until the first read
}

// A firstCopy identifies the stored messages that a publish repeats. Only one of the first three groups is set.
type firstCopy struct {
	producer, number uint64 // a node's repeat

	batch chunk.BatchRecord // a Kafka producer's retry; the Offset is that of the first copy

	ids  []uint64    // a named publisher's items, ascending
	keys []chunk.Key // the records that have some of these ids

	lost bool // see lossFinder.examine
}

// A duplicateRun is a run of a pending chunk whose first copy is not verified yet.
type duplicateRun struct {
	firstCopy
	run int // index in pendingChunk.runs
}

// addDuplicate is like addRun, for the borrowed duplicate m.
func (st *Stream) addDuplicate(pc *pendingChunk, r *publishRun, m *amqp.Message, first firstCopy) {
	r.message, r.unverified = st.host.Keep(m), true
	pc.duplicates = append(pc.duplicates, duplicateRun{first, len(pc.runs)})
	pc.runs, pc.published = append(pc.runs, *r), true
	st.writer.charge(pc, m.Footprint()+itemOverhead+8*len(first.ids))
}

// verify returns how many waiting chunks may be appended now, and starts the reads that the chunks need. A node that
// stops cannot wait, so it refuses the unverified duplicates.
func (st *Stream) verify() (ready int) {
	w, v := &st.writer, &st.writer.verification
	switch {
	case st.host.Halted():
		*v = verification{}
		return len(w.waiting)
	case v.running:
		return 0
	case v.sealed > 0:
		ready, v.sealed = v.sealed, 0
		return ready
	}
	var copies []firstCopy
	for _, pc := range w.waiting {
		for i := range pc.duplicates {
			copies = append(copies, pc.duplicates[i].firstCopy)
		}
	}
	if copies == nil {
		return len(w.waiting)
	}
	if v.cache == nil {
		v.cache = new(verified.Cache)
	}
	v.sealed, v.running = len(w.waiting), true
	f := st.newLossFinder()
	go func(copies []firstCopy) { // ends with its reads, whose retries are limited
		err := f.examine(copies)
		st.host.Post(func(int64) {
			if v.cache == f.cache { // else the leadership has ended
				st.endVerification(copies, err)
			}
		}, nil)
	}(copies)
	return 0
}

// endVerification applies the examined first copies of all duplicates in the sealed chunks. After an error the
// duplicates stay unverified, and so are refused.
func (st *Stream) endVerification(copies []firstCopy, err error) {
	w, v := &st.writer, &st.writer.verification
	later, sealed := w.waiting, v.sealed
	w.waiting, v.sealed, v.running = nil, 0, false
	for _, pc := range later[:sealed] {
		for i, d := range pc.duplicates {
			r := &pc.runs[d.run]
			r.unverified = err != nil
			if err == nil && copies[i].lost {
				st.storeAgain(r, &copies[i])
			}
		}
		copies, pc.duplicates = copies[len(pc.duplicates):], nil
	}
	v.sealed = len(w.waiting) + sealed
	w.waiting = append(w.waiting, later...)
}

// storeAgain adds the messages of a duplicate to a waiting chunk. It changes no publishing id.
func (st *Stream) storeAgain(r *publishRun, first *firstCopy) {
	r.replaces = true
	if !r.reply.IsCommand() {
		st.addEntry(r.message)
		return
	}
	c := parseCommand(r.message)
	if c.op&opProduce == 0 {
		st.addItems(&c, func(id uint64) bool {
			_, found := slices.BinarySearch(first.ids, id)
			return found || r.repeat
		})
		return
	}
	p := pendingBatch{BatchRecord: first.batch}
	if r.repeat {
		p.ID, p.Number = r.producer, r.number
	}
	silent := publishRun{reply: r.reply.Answered(), n: 1}
	pc := st.addRecords(c.recordBatch(), &p)
	st.writer.awaitBatch(pc, &p, &silent)
	pc.addRun(&silent)
}

// addRepeat handles a publish that a node has repeated. Its answer follows the answers to the publishes ahead of it.
func (st *Stream) addRepeat(m *amqp.Message, r *publishRun, out *queue.Effects) {
	w := &st.writer
	r.repeat = true
	switch {
	case w.producers.has(r.producer, r.number) && (!r.reply.IsCommand() || parseCommand(m).op.hasMessages()):
		st.addDuplicate(w.anyChunk(), r, m, firstCopy{producer: r.producer, number: r.number})
	case w.idle():
		st.answer(r, false, out)
	default:
		w.lastChunk().addRun(r)
	}
}
