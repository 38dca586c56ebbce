package socket

import (
	"net"
	"slices"
	"testing"
)

// The input of one client is reported before the ends of most clients that have left earlier.
func TestWatcherReportsHangUpsLast(t *testing.T) {
	const gone = 5 * YieldEvery
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	w, err := NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	for id := range uint64(gone + 1) {
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		if id < gone {
			client.Close()
		} else {
			client.Write([]byte("ab"))
		}
		accepted.Read(make([]byte, 1)) // the end or the input has arrived
		if err := w.Watch(New(accepted), id); err != nil {
			t.Fatal(err)
		}
	}
	ids := make(chan uint64, gone+1)
	go w.Run(func(id uint64) { ids <- id }) // ends with Close
	defer w.Close()
	var order []uint64
	for range gone + 1 {
		order = append(order, <-ids)
	}
	if order[0] != gone || !slices.IsSorted(order[1:]) {
		t.Errorf("reported in the order %v", order)
	}
}
