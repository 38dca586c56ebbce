package broker

import (
	"encoding/binary"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A backlog that is longer than the store's log is there once when it is united, in its order, also if the disk
// was full at first.
func TestUniteLongBacklog(t *testing.T) {
	const messages, size = 1000, 16 << 10
	disk := storetest.New(1)
	open := func() *store.Store {
		s, _, err := store.Open(disk, "data", store.Options{SegmentSize: 2 << 20, LogMax: 8 << 20, MoveRate: 1 << 40})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	old := s.Queue(1 | 5<<48)
	for seq := uint64(1); seq <= messages; seq++ {
		body := binary.BigEndian.AppendUint64(make([]byte, size), seq)
		old.Message(&store.Message{Seq: seq, Priority: 5, Body: body})
	}
	old.Submit()
	s.Close()

	s = open()
	disk.Limit(1)
	if _, _, err := NewMessages(s, 0).Unite(); err == nil {
		t.Error("a full disk is no error")
	}
	s.Close()
	disk.Limit(1 << 40)
	for moved := 1; moved > 0; s.Close() {
		s = open()
		var err error
		moved, _, err = NewMessages(s, 0).Unite()
		if err != nil {
			t.Fatal(err)
		}
		if n := s.Queue(1).Len(); n > messages {
			t.Fatalf("%d messages have become %d", messages, n)
		}
	}

	s = open()
	defer s.Close()
	read := make(chan []store.Message, 1)
	s.Queue(1).Read(1, 1<<62, 1<<30, func(list []store.Message, _ error) { read <- list })
	list := <-read
	if len(list) != messages {
		t.Fatalf("%d messages have become %d", messages, len(list))
	}
	for i, m := range list {
		if was := binary.BigEndian.Uint64(m.Body[size:]); was != uint64(i+1) {
			t.Fatalf("message %d is in place %d", was, i+1)
		}
	}
}
