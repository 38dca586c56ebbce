package stream

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Batch is a run of items from one Publish of the stream protocol. A batch is one publish for the stream: it goes
// into one chunk, and has one answer.
type Batch struct {
	Items    []byte // see chunk.Item; they must be well-formed, and their Load must fit
	Filtered bool   // the items have filter values

	// Reference is the publisher's name, at most 255 bytes. If there is one, an item is confirmed and dropped unless
	// its id is higher than all that the stream has of this name.
	Reference string
	Tracker   queue.Tracker // the user whose name Reference is
	// If Follows is set, the publisher has submitted earlier batches, with ids up to After. The batch is refused if the
	// stream lacks that id: once it had higher ids, it would take a repeat of the missing ids for duplicates.
	Follows bool
	After   uint64
}

// NoRoomForName is the Refusal of a Batch whose Reference is new to a stream that may keep no further names.
const NoRoomForName queue.Refusal = 100

// A Load is the share of a chunk that some entries take. The zero Load is that of none.
type Load struct{ count, bytes int }

// packedMax is the highest ratio of compression at which a sub-entry batch counts with its own size. It bounds the
// memory for unpacking a chunk.
const packedMax = 8

// LoadOf returns the load of an item.
func LoadOf(it *chunk.Item) Load { return Load{it.Count, max(len(it.Raw), it.Unpacked/packedMax)} }

// Add adds more to l, unless that would be too much for a Batch, and reports whether it did. The first always fits.
func (l *Load) Add(more Load) bool { return l.add(more, chunkBytes) }

// Messages returns the number of messages in l.
func (l Load) Messages() int { return l.count }

// add is Add with a limit in bytes.
func (l *Load) add(more Load, limit int) bool {
	sum := Load{l.count + more.count, l.bytes + more.bytes}
	if l.count > 0 && (sum.count > chunk.MaxEntries || sum.bytes > limit) {
		return false
	}
	*l = sum
	return true
}

// A CommandEncoder makes the events for the commands of the stream protocol and Kafka's. Each command is a message,
// whose body is the items and whose address has the other fields. So a command is forwarded to the leader, repeated to
// the next leader and recognised there like any publish. The zero CommandEncoder is ready for use, by one goroutine.
type CommandEncoder struct {
	slab []byte // for addresses and headers
}

// An operation is the purpose of a command.
type operation uint8

const (
	opFiltered operation = 1 << iota // a Batch with Filtered
	opFollows                        // a Batch with Follows
	opStore                          // no Batch: the command's number is an offset to store
	opBarrier                        // no Batch: answered when the earlier publishes are
	opBegin                          // no Batch: sets the tracking record chunk.Begun
	opShares                         // Tracker.Shares
	opProduce                        // a RecordBatch; number: Unpacked; reference: Transaction; opFollows: Strict
	opDelete                         // no Batch: the command's number is the new first offset

	opAbort  = opBarrier | opDelete // no Batch: the command's number is a transaction
	opCommit = opAbort | opFollows  // likewise
)

// Publish returns the event for b, whose Items lie in buf. The caller must be buf's maker, and must keep buf until the
// event is submitted. from gets the answer under the number seq; a deleted stream refuses the batch. If the stream has
// no room for a new Reference, a queue.RefusalHandler is told NoRoomForName.
func (e *CommandEncoder) Publish(buf *amqp.Buffer, b *Batch, from queue.Publisher, seq uint64) queue.Event {
	var op operation
	if b.Filtered {
		op |= opFiltered
	}
	if b.Follows {
		op |= opFollows
	}
	return queue.PublishCommand(e.wrap(buf, op, b.After, b.Tracker, b.Reference, b.Items), from, seq)
}

// StoreOffset returns the event that stores an offset under a reference of at most 255 bytes. buf is as for Publish.
// A stream that has no room for a new reference only reports that to its Account.
func (e *CommandEncoder) StoreOffset(buf *amqp.Buffer, t queue.Tracker, reference string, offset uint64) queue.Event {
	return queue.PublishCommand(e.wrap(buf, opStore, offset, t, reference, nil), nil, 0)
}

const (
	commandMax = 320 + ownerMax // bytes of a command's address and header
	slabBytes  = 2 << 10        // shared by the commands that a CommandEncoder makes in a row
)

func (e *CommandEncoder) wrap(
	buf *amqp.Buffer, op operation, number uint64, t queue.Tracker, reference string, items []byte,
) *amqp.Message {
	if t.Shares {
		op |= opShares
	}
	if cap(e.slab) < commandMax {
		e.slab = make([]byte, 0, slabBytes)
	}
	m := amqp.NewMessage(buf)
	b := binary.BigEndian.AppendUint64(append(e.slab, byte(1+8+len(t.User)), byte(op)), number)
	b = append(b, t.User...)
	m.Address = append(append(b, byte(len(reference))), reference...)
	m.Header = amqp.AppendHeader(m.Address[len(m.Address):], &amqp.Properties{}, uint64(len(items)))
	m.Body, m.Size, e.slab = items, len(items), m.Header[len(m.Header):]
	return m
}

// hasMessages reports whether the command is a Batch or a RecordBatch.
func (op operation) hasMessages() bool { return op&(opStore|opBarrier|opBegin|opDelete) == 0 }

// A command has the parameters of CommandEncoder.wrap. It borrows them from its message.
type command struct {
	op        operation // without opShares
	number    uint64
	tracker   queue.Tracker
	reference string
	items     []byte
}

func parseCommand(m *amqp.Message) command {
	fields, name := amqp.SplitAddress(m.Address)
	op := operation(fields[0])
	return command{
		op: op &^ opShares, number: binary.BigEndian.Uint64(fields[1:]), reference: amqp.StringView(name),
		items: m.Body, tracker: queue.Tracker{User: amqp.StringView(fields[1+8:]), Shares: op&opShares != 0},
	}
}

func (c *command) recordBatch() RecordBatch {
	b := RecordBatch{Batch: c.items, Unpacked: int(c.number), User: c.tracker.User, Strict: c.op&opFollows != 0}
	b.Transaction, _ = binary.Uvarint([]byte(c.reference))
	return b
}

// addCommand carries out a borrowed command.
func (st *Stream) addCommand(m *amqp.Message, r *publishRun, out *queue.Effects) {
	w, c := &st.writer, parseCommand(m)
	op, number, t, reference := c.op, c.number, c.tracker, c.reference
	var pc *pendingChunk
	switch {
	case op == opStore || op == opBegin:
		key := keyChangedBy(t, chunk.Offset, reference)
		if op == opBegin {
			key.Kind, number = chunk.Begun, 0
		}
		if !st.admitTracking(t, key) {
			r.answer(false, out)
			return
		}
		if st.account.LowOnDisk() || w.bucket.spent() && w.tracking.has(key) { // consumers must not fill the disk
			w.tracking.edit(key, number)
			r.answer(true, out)
			return
		}
		pc = w.anyChunk()
		w.setTracking(pc, key, number)
	case op&opProduce != 0:
		pc = st.addBatch(c.recordBatch(), r, out)
	case op|opFollows == opCommit && w.tracking.transactions.byID[number] != nil:
		pc = w.addMarker(w.tracking.transactions.byID[number], op == opCommit)
	case op == opDelete && number > w.newest.Start:
		pc = w.anyChunk()
		pc.Start = max(pc.Start, number)
	case op.hasMessages() && reference == "":
		pc = st.addItems(&c, nil)
	case op.hasMessages():
		pc = st.addNamed(&c, r, out)
	default:
		pc = w.barrier(st.host.Mode())
		if pc == nil {
			st.answer(r, true, out)
		}
	}
	if pc == nil {
		return
	}
	if r.producer == st.producerID { // StepDown needs the command, and cannot rebuild it from the entries
		r.message = st.host.Keep(m)
		w.charge(pc, m.Footprint())
	}
	pc.addRun(r)
}

// addNamed is like addBatch, for a Batch with a Reference.
func (st *Stream) addNamed(c *command, r *publishRun, out *queue.Effects) *pendingChunk {
	w, changed := &st.writer, keyChangedBy(c.tracker, chunk.Sequence, c.reference)
	if !st.admitTracking(c.tracker, changed) {
		out.Refuse(r.reply, NoRoomForName)
		return nil
	}
	key := keyOf(c.tracker, chunk.Sequence, c.reference)
	highest, known := w.tracking.highest(key)
	if c.op&opFollows != 0 && (!known || highest < c.number) {
		r.answer(false, out)
		return nil
	}
	advanced := false
	pc := st.addItems(c, func(id uint64) bool {
		if !known || id > highest {
			highest, known, advanced = id, true, true
			return true
		}
		return false
	})
	if advanced {
		w.setTracking(pc, changed, highest)
	}
	return pc
}

// addItems adds the items whose ids satisfy wanted to a waiting chunk, and returns that chunk. nil wants all items.
func (st *Stream) addItems(c *command, wanted func(id uint64) bool) *pendingChunk {
	w, items, filtered := &st.writer, c.items, c.op&opFiltered != 0
	var it chunk.Item
	var load Load
	for rest, ok := it.Parse(items, filtered); ok; rest, ok = it.Parse(rest, filtered) {
		load.Add(LoadOf(&it))
	}
	pc := w.chunkFor(nil, chunk.Stream, len(items), load, chunkLimit(st.host.Settings()))
	had, count := len(pc.data), pc.Count
	for rest, ok := it.Parse(items, filtered); ok; rest, ok = it.Parse(rest, filtered) {
		if wanted != nil && !wanted(it.ID) {
			continue
		}
		pc.data = append(pc.data, it.Raw...)
		pc.Count += uint32(it.Count)
		pc.Entries++
		if hash := chunk.Hash(it.Filter); !slices.Contains(pc.hashes[max(0, len(pc.hashes)-1):], hash) {
			pc.hashes = append(pc.hashes, hash)
		}
	}
	pc.published = true
	w.charge(pc, len(pc.data)-had)
	st.host.Counters().Published += uint64(pc.Count - count)
	return pc
}
