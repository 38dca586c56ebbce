package queue

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/record"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Contents are the messages in a log that no queue has opened. Messages are not the same as the log's records. A chunk
// of a stream has many messages. A consumer would get neither the records of changelogs nor retained messages.
type Contents struct {
	log           Records
	others        seqset.Bitmap            // records without messages
	ids           []uint64                 // numbers of the records of the changelog of ids
	listsRetained bool                     // the changelog lists acknowledged messages
	base          prefixPlace              // found by ReadPrefix
	outcomes      map[uint64]chunk.Outcome // likewise; see chunk.Transactions.Transaction
}

// Records is the part of a log that Contents read.
type Records interface {
	Live() []store.Range
	Count(from, to uint64) (n int, bytes int64)
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
}

// A Layout describes the records of a log.
type Layout struct {
	Timed []store.Timed // see store.Found
	Skip  []store.Range // those that are not the queue's
	// Numbers calls yield for the numbers in the log of the messages that the queue has numbered from to to. Mirrors
	// make the two differ. Numbers may be nil if the numbers are the same.
	Numbers func(from, to uint64, yield func(from, to uint64))
}

// Inspect returns the contents of a log. Inspect waits for the disk. The log is not changed, so that a queue can still
// open the log afterwards.
func Inspect(log Records, l Layout) *Contents {
	c := &Contents{log: log}
	for _, r := range l.Skip {
		c.others.Add(r.From, r.To)
	}
	var kept retainedMessages
	var progress []uint64
	for _, t := range l.Timed {
		if t.Kind == store.KindProgress && !c.others.Has(t.Seq) {
			progress = append(progress, t.Seq)
		}
		if t.Kind == store.KindDedup && !c.others.Has(t.Seq) {
			c.ids = append(c.ids, t.Seq)
		}
		if t.Kind != store.KindMessage {
			c.others.Add(t.Seq, t.Seq)
		}
	}
	if c.records() == 0 { // as of a subscription, whose changelog has another format
		return c
	}
	for _, seq := range progress {
		c.visit(seq, func(rec *store.Message) {
			if len(rec.Body) > 0 {
				kept.replay(&amqp.Cursor{Rest: rec.Body[1:]}, rec.Body[0] == progressSnapshot)
			}
		})
	}
	for i := range kept.periods {
		for from, to := range kept.periods[i].messages.All() {
			c.listsRetained = true
			if l.Numbers != nil {
				l.Numbers(from, to, c.others.Add)
			} else {
				c.others.Add(from, to)
			}
		}
	}
	return c
}

// ListsMessages reports whether records refer to messages by their numbers: to retained or modified messages, to
// messages that wait to be passed on, or to a stream's compacted prefix. A queue must not open such a log if the
// numbers have changed. ListsMessages waits for the disk.
func (c *Contents) ListsMessages() bool {
	if last, _ := c.edge(true); last.Manifest != 0 {
		return true
	}
	index := dedup.NewIndex(nil)
	for _, seq := range c.ids {
		c.visit(seq, func(rec *store.Message) { index.Replay(0, rec.Body) })
	}
	a := takeAttached(&index)
	return c.listsRetained || index.HasRemaining() || len(a.undelivered)+len(a.annotations) > 0
}

// records returns the number of live records that have messages.
func (c *Contents) records() int {
	n, _ := c.log.Count(1, math.MaxUint64)
	for from, to := range c.others.All() {
		less, _ := c.log.Count(from, to)
		n -= less
	}
	return n
}

// Len returns the number of messages, with the gaps of a compacted stream. Len waits for the disk, but reads only the
// first and the last chunk of a stream.
func (c *Contents) Len() int {
	first, isChunk := c.edge(false)
	if !isChunk {
		return c.records()
	}
	last, _ := c.edge(true)
	if last.Manifest != 0 && last.Manifest != first.Manifest {
		first.Offset = last.Start
	}
	return int(max(last.End(), first.Offset) - first.Offset)
}

// A prefixPlace says where the compacted prefix of a stream is in its log. The zero value means that there is no
// compacted prefix.
type prefixPlace struct {
	cut  uint64 // as in the headers of the prefix chunks
	from uint64 // the compacted prefix replaces the records before this number, of which a crash may have left some
}

// findPrefix returns the place of the last finished compaction. The prefix chunks of later compactions only repeat
// messages of the log. findPrefix reads the whole log of a stream that may have one, and notes c.outcomes on its way.
func (c *Contents) findPrefix() (base prefixPlace, _ error) {
	first, _ := c.edge(false)
	if last, _ := c.edge(true); !last.Extended {
		return base, nil
	}
	if first.Manifest < first.Cut && first.Format != chunk.Compacted { // the cut is gone, so it has had a manifest
		base.cut = first.Cut
	}
	latest := base
	err := eachRecord(c.log.Read, 1, math.MaxUint64, func(rec *store.Message) {
		switch h, isChunk := headOf(rec); {
		case !isChunk || c.others.Has(rec.Seq):
		case h.Marker != chunk.Undecided:
			container.Put(&c.outcomes, h.Transaction, h.Marker)
		case h.Cut > latest.cut:
			latest = prefixPlace{h.Cut, rec.Seq}
		case h.Cut == latest.cut && h.Manifest > h.Cut:
			base = latest
		}
	})
	return base, err
}

// edge returns the result of headOf for the first readable record with messages or, with last, for the last one.
func (c *Contents) edge(last bool) (head chunk.Header, isChunk bool) {
	var live []store.Range
	for _, r := range c.log.Live() {
		for from, to := range c.others.Runs(r.From, r.To, false) {
			live = append(live, store.Range{From: from, To: to})
		}
	}
	ranges := slices.All(live)
	if last {
		ranges = slices.Backward(live)
	}
	for _, r := range ranges {
		for i := range r.To - r.From + 1 {
			seq := r.From + i
			if last {
				seq = r.To - i
			}
			if c.visit(seq, func(rec *store.Message) { head, isChunk = headOf(rec) }) {
				return head, isChunk
			}
		}
	}
	return head, false
}

// headOf returns the head of a record that is a chunk. Any other record with a message has a content header, which
// begins with the class basic and ends its first twelve bytes with the size of the body.
func headOf(rec *store.Message) (h chunk.Header, isChunk bool) {
	if p := rec.Props; len(p) >= 12 && bytes.HasPrefix(p, []byte{0, 60}) &&
		binary.BigEndian.Uint64(p[4:]) == uint64(len(rec.Body)) {
		return h, false
	}
	h, _, err := chunk.ParseHeader(rec.Address)
	return h, err == nil
}

// visit calls f with a record, and reports whether the record is readable.
func (c *Contents) visit(seq uint64, f func(*store.Message)) (readable bool) {
	list, _ := c.read(seq, seq) // a log that is closed has nothing readable
	for i := range list {
		readable = list[i].Kind != store.KindLoss
		if readable {
			f(&list[i])
		}
		list[i].Release()
	}
	return readable
}

// contentsBytes is the size of the records that Contents read at once.
const contentsBytes = 1 << 20

// decodedBytes is the chunk.ConvertedSize after which Contents.Read decodes no further chunk.
const decodedBytes = 4 << 20

func (c *Contents) read(from, to uint64) ([]store.Message, error) {
	return store.AwaitRead(func(done func([]store.Message, error)) { c.log.Read(from, to, contentsBytes, done) })
}

// A DecodedRecord is a record of a log with its messages.
type DecodedRecord struct {
	Seq        uint64
	Messages   []*amqp.Message // the caller must release them
	Unreadable bool            // its messages are missing from Messages: they are damaged, or their transaction is open
}

// Read returns the next records, beginning with the number from; none at the end. Read waits for the disk. stream is
// the routing key for a stream's messages that have none. sections is the result of OwnerOptions.AllowsSections.
// Read leaves out the messages of ReadPrefix.
func (c *Contents) Read(from uint64, stream string, sections bool) ([]DecodedRecord, error) {
	from = max(from, c.base.from)
	return c.decode(from, stream, sections, func(h *chunk.Header) bool { return h.Format != chunk.PrefixChunk })
}

// ReadPrefix is like Read, for the messages that a stream's last compaction has kept. These messages are older than all
// others, but lie among them. Call ReadPrefix before Read, beginning with 1, and on the same goroutine.
func (c *Contents) ReadPrefix(from uint64, stream string, sections bool) (_ []DecodedRecord, err error) {
	if from == 1 {
		c.base, err = c.findPrefix()
	}
	if err != nil || c.base.cut == 0 {
		return nil, err
	}
	return c.decode(max(from, c.base.from), stream, sections, func(h *chunk.Header) bool {
		return h.Format == chunk.PrefixChunk && h.Cut == c.base.cut
	})
}

// decode implements Read. The record of a chunk that is not wanted has no messages.
func (c *Contents) decode(
	from uint64, stream string, sections bool, wanted func(*chunk.Header) bool,
) ([]DecodedRecord, error) {
	list, err := c.read(from, math.MaxUint64)
	weight := 0
	for i := range list { // compressed batches may be far larger than their records
		if weight > decodedBytes {
			store.ReleaseAll(list[i:])
			list = list[:i]
			break
		}
		if head, isChunk := headOf(&list[i]); isChunk && head.Format != chunk.AMQP091 {
			weight += chunk.ConvertedSize(&head, list[i].Body)
		}
	}
	out := make([]DecodedRecord, len(list))
	for i := range list {
		rec, r := &list[i], &out[i]
		r.Seq = rec.Seq
		switch head, isChunk := headOf(rec); {
		case c.others.Has(rec.Seq), isChunk && !wanted(&head):
		case head.Marker != chunk.Undecided || c.outcomes[head.Transaction] == chunk.Aborted:
		case rec.Kind == store.KindLoss || head.Transaction != 0 && c.outcomes[head.Transaction] == chunk.Undecided:
			r.Unreadable = true
		case isChunk:
			how := chunk.Conversion{Stream: stream, Sections: sections}
			r.Messages, r.Unreadable = chunk.Messages(&head, rec.Body, how)
		default:
			m, err := record.Restore(rec)
			r.Unreadable = err != nil
			if err == nil {
				r.Messages = []*amqp.Message{m}
				continue // the message has the record's reference
			}
		}
		rec.Release()
	}
	return out, err
}
