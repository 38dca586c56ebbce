package rawlog

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// batchBytes is the size of the records that a backup reads at once, and that a restore submits at once.
const batchBytes = 512 << 10

// localFlags are the flags of a record that say nothing about its message, and so are not in a backup.
const localFlags = store.FlagTransient | store.FlagNoCache

var (
	writers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 256<<10) }}
	readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 256<<10) }}
)

// Export writes the answer to r, from the records that read returns. read is like queue.Log.Read, but waits. Export
// calls open for the writer after the first read has succeeded. A later error leaves an answer without its end marker.
func Export(
	read func(from, to uint64, maxBytes int) ([]store.Message, error), r wire.Read, open func() io.Writer,
) error {
	w := writers.Get().(*bufio.Writer)
	defer writers.Put(w)
	defer w.Reset(nil)
	r.To = min(r.To, wire.MaxNumber)
	next := r.From
	for room, opened := r.MaxBytes, false; !opened || room > 0 && next <= r.To; opened = true {
		list, err := read(next, r.To, batchBytes)
		if err != nil {
			return err
		}
		if !opened {
			w.Reset(open())
		}
		if len(list) == 0 {
			next = r.To + 1
		}
		for i := 0; i < len(list) && (room > 0 || i == 0); i++ {
			room -= exportRecord(w, &list[i])
			next = list[i].Seq + 1
		}
		store.ReleaseAll(list)
		store.Recycle(list)
		if _, err := w.Write(nil); err != nil { // the client is gone
			return err
		}
	}
	end := wire.Header{Kind: wire.MarkEnd, Number: next - 1}
	w.Write(end.Append(w.AvailableBuffer()))
	return w.Flush()
}

// exportRecord writes a record or its marker, and returns the record's size. w keeps an error for its caller.
func exportRecord(w *bufio.Writer, m *store.Message) int {
	h := wire.Header{
		Number: m.Seq, Expires: m.Expires, Kind: uint8(m.Kind), Flags: m.Flags &^ localFlags, Priority: m.Priority,
		Address: uint16(len(m.Address)), Props: uint32(len(m.Props)), Body: uint32(m.ContentSize()),
	}
	size := wire.HeaderSize + h.PartsSize()
	if m.Kind == store.KindLoss || m.Flags&store.FlagTransient != 0 {
		marker := wire.Header{Number: m.Seq, Kind: wire.MarkTransient}
		if m.Kind == store.KindLoss {
			marker.Kind = wire.MarkUnreadable
		}
		w.Write(marker.Append(w.AvailableBuffer()))
		return size
	}
	w.Write(h.Append(w.AvailableBuffer()))
	w.Write(m.Address)
	w.Write(m.Props)
	w.Write(m.Body)
	for _, part := range m.More {
		w.Write(part)
	}
	return size
}

// An Upload fills a new log with the records of a backup. A queue can then open the log as if it had found the log at a
// start. Any goroutine may call the methods.
type Upload struct {
	log    *store.Queue
	waiter *syncWaiter

	mu      sync.Mutex // guards the fields below, and makes its holder the log's runner
	records uint64
	closed  bool
	batches []uint64 // the last numbers of the last batchesInFlight submits, oldest first
}

// batchesInFlight limits the memory of the records that wait for the disk. The store's own limit is far higher.
const batchesInFlight = 12

// NewUpload begins the upload to an empty log.
func NewUpload(log *store.Queue) *Upload {
	u := &Upload{log: log, waiter: newSyncWaiter()}
	log.Handle(u.waiter, store.FlushSync)
	return u
}

// ErrInvalid is wrapped by the errors about records that no backup has.
var ErrInvalid = errors.New("invalid record")

var errClosed = errors.New("the upload has ended")

// recordMax limits the parts of an uploaded record, in bytes. It is above the size of any message.
const recordMax = 1 << 30

// Append appends the records in r. It waits while the disk is behind, but not until the records are durable.
func (u *Upload) Append(r io.Reader) error {
	in := readers.Get().(*bufio.Reader)
	defer readers.Put(in)
	defer in.Reset(nil)
	in.Reset(r)
	var arena amqp.Arena
	defer arena.Shrink()
	var m store.Message
	for unsubmitted := 0; ; {
		head, err := in.Peek(wire.HeaderSize)
		if err == io.EOF && len(head) == 0 {
			return u.submit()
		} else if err != nil {
			return fmt.Errorf("%w: %w", wire.ErrTruncated, err)
		}
		h := wire.ParseHeader(head)
		in.Discard(wire.HeaderSize)
		if h.Number > wire.MaxNumber || h.Flags&localFlags != 0 || h.Props > store.PropsMax || h.Body > recordMax {
			return fmt.Errorf("%w with the number %d", ErrInvalid, h.Number)
		}
		buf, parts := arena.Take(h.PartsSize(), nil)
		props, body := int(h.Address), int(h.Address)+int(h.Props)
		m = store.Message{
			Seq: h.Number, Expires: h.Expires, Kind: store.Kind(h.Kind), Flags: h.Flags, Priority: h.Priority,
			NoLinger: true, Address: parts[:props], Props: parts[props:body], Body: parts[body:], Memory: buf,
		}
		if _, err := io.ReadFull(in, parts); err != nil {
			buf.Release(1)
			return fmt.Errorf("%w: %w", wire.ErrTruncated, err)
		}
		if err := u.append(&m); err != nil {
			buf.Release(1)
			return err
		}
		unsubmitted += wire.HeaderSize + len(parts)
		if unsubmitted >= batchBytes {
			unsubmitted = 0
			if err := u.submit(); err != nil {
				return err
			}
		}
	}
}

// append appends m, and takes over its reference unless there is an error.
func (u *Upload) append(m *store.Message) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case u.closed:
		return errClosed
	case m.Seq <= u.log.Last() || m.Kind >= store.KindLoss || !m.ValidKind():
		return fmt.Errorf("%w with the number %d", ErrInvalid, m.Seq)
	}
	u.log.Preload(m)
	u.records++
	return nil
}

// submit submits the records, waits while the disk is behind, and returns an error if any write has failed.
func (u *Upload) submit() error {
	u.mu.Lock()
	var slow <-chan struct{}
	var due uint64
	if !u.closed {
		slow, u.batches = u.log.Submit(), append(u.batches, u.log.Last())
	}
	if len(u.batches) > batchesInFlight {
		due, u.batches = u.batches[0], u.batches[1:]
	}
	u.mu.Unlock()
	if slow != nil {
		<-slow
	}
	return u.waiter.wait(due)
}

// Seal completes the log, and waits until it is durable.
func (u *Upload) Seal(s *wire.Seal) error {
	u.mu.Lock()
	last, records, closed := u.log.Last(), u.records, u.closed
	if !closed {
		for seq, n := range s.Deliveries {
			u.log.SetDeliveries(seq, n)
		}
		u.log.Delivered(min(s.Delivered, last))
		u.log.Submit()
	}
	u.mu.Unlock()
	switch {
	case closed:
		return errClosed
	case records != s.Records:
		return fmt.Errorf("the node has got %d of %d records", records, s.Records)
	}
	if err := u.waiter.wait(last); err != nil {
		return err
	}
	synced := make(chan error, 1)
	u.log.Sync(func(err error) { synced <- err })
	return <-synced
}

// Messages calls each for the messages of the sealed log, in order, until each returns an error. each must release m.
// expires is as in store.Message. Messages waits for the disk.
func (u *Upload) Messages(each func(m *amqp.Message, expires int64) error) error {
	for next := uint64(1); ; {
		list, err := u.read(next)
		for i := range list {
			rec := &list[i]
			next = rec.Seq + 1
			if err != nil || rec.Kind != store.KindMessage {
				rec.Release()
			} else if m, unreadable := record.Restore(rec); unreadable != nil {
				rec.Release()
				err = unreadable
			} else {
				err = each(m, rec.Expires)
			}
		}
		if err != nil || len(list) == 0 {
			return err
		}
	}
}

// read returns some records from a number on. The caller must release them, also after an error.
func (u *Upload) read(from uint64) (list []store.Message, err error) {
	list, err = store.AwaitRead(func(done store.ReadDone) { u.log.Read(from, wire.MaxNumber, batchBytes, done) })
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed { // a dropped log looks empty
		err = errClosed
	}
	return list, err
}

// Close ends the upload, so that a queue may open the log.
func (u *Upload) Close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	u.waiter.Failed(wire.MaxNumber, errClosed)
}

// Drop ends the upload, and deletes the log.
func (u *Upload) Drop() {
	u.Close()
	u.log.Drop()
}
