// Package inflight keeps the publishes that a queue's proxy has forwarded, until they are answered. It numbers them
// without gaps, and counts their memory.
//
// Consecutive publishes may have one message, for different targets of a gateway. They form a run. The first unanswered
// publish of a run carries the message to the other node and is charged for it, and the others share it.
package inflight

import (
	"iter"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// An Entry is an unanswered publish. A pointer to it is valid until the List changes.
type Entry[T any] struct {
	Message *amqp.Message // with a reference; nil once the publish is answered
	Data    T
	Shares  bool // an earlier unanswered publish carries Message

	inRun bool // the previous publish is of the same run
}

// SharedBytes is the approximate memory of a publish that shares its message, on both nodes.
const SharedBytes = 128

func (e *Entry[T]) bytes() int {
	if e.Shares {
		return SharedBytes
	}
	return e.Message.Footprint()
}

// A List has publishes, numbered from 1. The zero List is empty. It belongs to one goroutine.
type List[T any] struct {
	entries  container.Deque[Entry[T]] // from the first unanswered publish on
	answered uint64
	bytes    int
}

// Empty reports whether all publishes are answered.
func (l *List[T]) Empty() bool { return l.entries.Len() == 0 }

// Bytes returns the memory of the unanswered publishes.
func (l *List[T]) Bytes() int { return l.bytes }

// Answered returns the number up to which all publishes are answered.
func (l *List[T]) Answered() uint64 { return l.answered }

// Last returns the number of the newest publish.
func (l *List[T]) Last() uint64 { return l.answered + uint64(l.entries.Len()) }

// Find returns a publish; nil if it is answered, or if there is none with that number.
func (l *List[T]) Find(number uint64) *Entry[T] {
	if number <= l.answered || number > l.Last() || l.at(number).Message == nil {
		return nil
	}
	return l.at(number)
}

func (l *List[T]) at(number uint64) *Entry[T] { return l.entries.At(int(number - l.answered - 1)) }

// Range yields the unanswered publishes with the numbers in [from, to], in order. The caller may End them meanwhile.
func (l *List[T]) Range(from, to uint64) iter.Seq2[uint64, *Entry[T]] {
	return func(yield func(uint64, *Entry[T]) bool) {
		for k := max(from, l.answered+1); k <= min(to, l.Last()); k++ {
			if e := l.Find(k); e != nil && !yield(k, e) {
				return
			}
		}
	}
}

// All is Range for all numbers.
func (l *List[T]) All() iter.Seq2[uint64, *Entry[T]] { return l.Range(0, math.MaxUint64) }

// Add adds a publish, and takes over a reference to m.
func (l *List[T]) Add(m *amqp.Message, data T) { l.add(Entry[T]{Message: m, Data: data}) }

// Share adds a publish with the message of the newest publish, which must be unanswered.
func (l *List[T]) Share(data T) {
	m := l.entries.Back().Message
	m.Retain(1)
	l.add(Entry[T]{Message: m, Data: data, Shares: true, inRun: true})
}

func (l *List[T]) add(e Entry[T]) {
	l.entries.PushBack(e)
	l.bytes += e.bytes()
}

// SkipTo treats the numbers after the newest publish, up to last, as answered.
func (l *List[T]) SkipTo(last uint64) {
	if l.Empty() {
		l.answered = max(l.answered, last)
	}
	for l.Last() < last {
		l.entries.PushBack(Entry[T]{})
	}
}

// End removes an unanswered publish, and releases its message.
func (l *List[T]) End(number uint64) {
	e := l.at(number)
	l.bytes -= e.bytes()
	for k := number + 1; !e.Shares && k <= l.Last() && l.at(k).inRun; k++ {
		if next := l.Find(k); next != nil {
			next.Shares = false
			l.bytes += next.bytes() - SharedBytes
			break
		}
	}
	e.Message.Release(1)
	*e = Entry[T]{inRun: e.inRun}
	for !l.Empty() && l.entries.Front().Message == nil {
		l.entries.PopFront()
		l.answered++
	}
}
