package transport

import (
	"testing"

	"github.com/warrenmq/warren/queue"
)

// A queue fills an outbox up to its own limit or that of the outbox, whichever is lower.
func TestRoomWithinLimit(t *testing.T) {
	const outboxMax = 1 << 20
	for limit, want := range map[int]int{2 * outboxMax: outboxMax, 4 * RoomStep: 4 * RoomStep} {
		q := new(queue.Queue)
		o := Outbox{conn: &Conn{server: &Server{opt: Options{OutboxMax: outboxMax}}}}
		for room := o.Room(q, limit); room > 0; room = o.Room(q, limit) {
			o.Buf = append(o.Buf, make([]byte, room)...)
		}
		if _, resumed := o.grantNext(); o.Size() != want || resumed {
			t.Errorf("limit %d: stops at %d bytes, want %d; resumed at once: %t", limit, o.Size(), want, resumed)
		}
	}
}
