package store

import (
	"encoding/binary"
	"errors"
)

// A queue never gets a read error. In place of a record that no copy has any more it gets a loss record: a Message of
// KindLoss. With mirrors the leader writes that record, and it travels like any other entry. In the only copy the
// damaged record stands for its own loss record.

// A LossHandler is a Handler that wants to know of lost records.
type LossHandler interface {
	// Lost reports that the records from from to to are lost, before a read returns their loss records. Unlike the
	// other methods of the Handler it is called by any goroutine, and again for each read. It must not block.
	Lost(from, to uint64)
}

// A LostRange is the numbers of lost records.
type LostRange struct {
	Range
	// AtMost is 0 if each number was that of a live record. Otherwise it is an upper bound of the lost records.
	AtMost uint64
}

// LossRecord returns the loss record with a number. atMost is as in LostRange.
func LossRecord(seq, atMost uint64) Message {
	m := Message{Seq: seq, Kind: KindLoss}
	if atMost > 0 {
		m.Body = binary.AppendUvarint(nil, atMost)
	}
	return m
}

// LostRange is the reverse of LossRecord.
func (m *Message) LostRange() LostRange {
	atMost, _ := binary.Uvarint(m.Body)
	return LostRange{Range{From: m.Seq, To: m.Seq}, atMost}
}

// MarkLost replaces the messages that have Err by loss records, which keep their Memory.
func MarkLost(list []Message) {
	for i := range list {
		if m := &list[i]; m.Err != nil {
			*m = Message{Seq: m.Seq, Kind: KindLoss, Memory: m.Memory}
		}
	}
}

// reportDamaged tells a LossHandler of a message that was read, if the message is damaged.
func (q *Queue) reportDamaged(m *Message) {
	if m.Err == nil || errors.Is(m.Err, ErrIO) {
		return
	}
	q.mu.Lock()
	h, _ := q.handler.(LossHandler)
	q.mu.Unlock()
	if h != nil {
		h.Lost(m.Seq, m.Seq)
	}
}

// Losses returns what recovery has found lost, if this is the queue's only copy. The caller has to settle the numbers.
func (q *Queue) Losses() (list []LostRange) {
	for _, r := range q.Missing() {
		list = append(list, LostRange{r, r.To - r.From + 1})
	}
	for _, seq := range q.Unreadable() {
		list = append(list, LostRange{From: seq, To: seq})
	}
	for _, t := range q.FoundTimed() {
		if t.Kind == KindLoss && q.has(t.Seq) {
			list = append(list, LostRange{From: t.Seq, To: t.Seq})
		}
	}
	return list
}

// TryRead is like Read, but does not wait for the disk, and reports nothing. A record that cannot be read now looks
// like a loss record. TryRead is for backups.
func (q *Queue) TryRead(from, to uint64, maxBytes int, done func([]Message, error)) {
	FailFast{q}.Read(from, to, maxBytes, func(list []Message, err error) {
		MarkLost(list)
		done(list, err)
	})
}
