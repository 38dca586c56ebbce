package ram

import (
	"iter"
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// Read calls done with the live messages in [from, to], in order, up to maxBytes bytes, but at least one if any is
// live. For messages in memory, done is called before Read returns.
func (l *Log) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.read(maxBytes, done, l.between(from, to), func(files *store.Queue) { files.Read(from, to, maxBytes, done) })
}

// TryRead is like Read, and uses store.Queue.TryRead for the overflow files.
func (l *Log) TryRead(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.read(maxBytes, done, l.between(from, to), func(files *store.Queue) { files.TryRead(from, to, maxBytes, done) })
}

func (l *Log) between(from, to uint64) func(yield func(*entry) bool) {
	return func(yield func(*entry) bool) {
		for i := l.from(from); i < len(l.list) && l.list[i].Seq <= to && yield(&l.list[i]); i++ {
		}
	}
}

// ReadEach is like Read, for the messages in seqs, which must be ascending.
func (l *Log) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	l.read(maxBytes, done, func(yield func(*entry) bool) {
		for _, seq := range seqs {
			if i := l.from(seq); i < len(l.list) && l.list[i].Seq == seq && !yield(&l.list[i]) {
				return
			}
		}
	}, func(files *store.Queue) { files.ReadEach(seqs, maxBytes, done) })
}

// read calls done with the messages that each finds in memory. If each finds none, the function read searches the
// files.
func (l *Log) read(maxBytes int, done func([]store.Message, error), each iter.Seq[*entry], read func(*store.Queue)) {
	var out []store.Message
	l.mu.Lock()
	each(func(e *entry) bool {
		if !e.live {
			return true
		}
		maxBytes -= e.ContentSize()
		if maxBytes < 0 && len(out) > 0 {
			return false
		}
		if r, ok := e.Memory.(retainer); ok {
			r.Retain(1)
		}
		out = append(out, e.Message)
		return true
	})
	files := l.files
	l.mu.Unlock()
	if len(out) == 0 && files != nil {
		read(files)
		return
	}
	done(out, nil)
}

// Count returns the number of live messages in [from, to], and the bytes of their content.
func (l *Log) Count(from, to uint64) (n int, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil {
		n, bytes = l.files.Count(from, to)
	}
	for i := l.from(from); i < len(l.list) && l.list[i].Seq <= to; i++ {
		if e := &l.list[i]; e.live {
			n++
			bytes += int64(e.ContentSize())
		}
	}
	return n, bytes
}

// Bytes returns the disk space used by the messages in files.
func (l *Log) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files == nil {
		return 0
	}
	return l.files.Bytes()
}

// Times returns the expiry times of the live messages that have one, in message order.
func (l *Log) Times() []store.Timed { return l.times((*store.Message).Expiry, (*store.Queue).Times) }

// times lists the live records in memory that describe accepts, and then the result of inFiles.
func (l *Log) times(
	describe func(*store.Message) (store.Timed, bool), inFiles func(*store.Queue) []store.Timed,
) (out []store.Timed) {
	l.mu.Lock()
	files := l.files
	for i := l.head; i < len(l.list); i++ {
		e := &l.list[i]
		if t, listed := describe(&e.Message); e.live && listed {
			out = append(out, t)
		}
	}
	l.mu.Unlock()
	if files != nil {
		out = append(out, inFiles(files)...)
	}
	return out
}

// Timed returns the live changelog records and messages with store.FlagTimed, in order.
func (l *Log) Timed() []store.Timed { return l.times((*store.Message).Timed, (*store.Queue).Timed) }

// Priorities calls yield for each live message, with the bytes of its content.
func (l *Log) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	type message struct {
		seq      uint64
		bytes    int64
		priority uint8
	}
	var list []message
	l.mu.Lock()
	files := l.files
	for i := l.head; i < len(l.list); i++ {
		if e := &l.list[i]; e.live {
			list = append(list, message{e.Seq, int64(e.ContentSize()), e.Priority})
		}
	}
	l.mu.Unlock()
	for _, m := range list {
		yield(m.seq, m.priority, m.bytes)
	}
	if files != nil {
		files.Priorities(yield)
	}
}

// Deliveries calls yield for each live message that has a delivery count, in any order.
func (l *Log) Deliveries(yield func(seq uint64, deliveries uint32)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := l.head; i < len(l.list); i++ {
		if e := &l.list[i]; e.live && e.Deliveries != 0 {
			yield(e.Seq, e.Deliveries)
		}
	}
	if l.files != nil {
		l.files.Deliveries(yield)
	}
}

// Live returns the numbers of the live messages, in order.
func (l *Log) Live() (out []store.Range) {
	l.mu.Lock()
	files := l.files
	for i := l.head; i < len(l.list); i++ {
		if e := &l.list[i]; e.live {
			out = store.Range{From: e.Seq, To: e.Seq}.AppendTo(out)
		}
	}
	l.mu.Unlock()
	if files != nil {
		out = append(out, files.Live()...)
	}
	return out
}

// First returns the first live message with a number of at least from.
func (l *Log) First(from uint64) (seq uint64, ok bool) {
	l.mu.Lock()
	files := l.files
	for i := l.from(from); i < len(l.list) && !ok; i++ {
		seq, ok = l.list[i].Seq, l.list[i].live
	}
	l.mu.Unlock()
	if !ok && files != nil {
		return files.First(from)
	}
	return seq, ok
}

// Recovered returns the state that a queue starts with. It is empty, except when a mirror becomes the leader.
func (l *Log) Recovered() store.Found {
	var found store.Found
	found.Messages, found.Bytes = l.Count(0, l.Last())
	if found.Messages > 0 {
		found.Expires = len(l.Times()) > 0
		found.Timed = slices.Clip(l.Timed())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	found.Delivered = l.delivered
	return found
}

var _ retainer = store.Buffer(nil)
