package transport

import (
	"testing"

	"github.com/warrenmq/warren/queue"
)

type streamOwner struct{ queue.StreamOwner }

// A stream fills only a part of an outbox, and other queues all of it.
func TestRoomForStreams(t *testing.T) {
	const limit = 1 << 20
	for typ, want := range map[queue.Type]int{queue.Classic: limit, queue.Stream: streamRoom} {
		q := queue.NewProxy(queue.Config{Type: typ}, queue.NoSettings(), streamOwner{}, 0)
		o := Outbox{conn: &Conn{server: &Server{opt: Options{OutboxMax: limit}}}}
		for room := o.Room(q); room > 0; room = o.Room(q) {
			o.Buf = append(o.Buf, make([]byte, room)...)
		}
		if _, called := o.grantNext(); o.Size() != want || called {
			t.Errorf("a %s queue stops at %d bytes, want %d; called again at once: %t", typ, o.Size(), want, called)
		}
	}
}
