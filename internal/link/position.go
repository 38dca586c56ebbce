package link

import (
	"sync"

	client "github.com/rabbitmq/amqp091-go"
)

// OffsetKey is the name of the argument that says where a consumer of a stream begins, and of the header with a
// delivery's offset.
const OffsetKey = "x-stream-offset"

// A Position is the place of a Pump in a stream. A stream remembers no acknowledgements and requeues nothing, so the
// next consumer has to say where it goes on. Offsets are taken from the deliveries, because RabbitMQ's have gaps. The
// zero Position is unknown. Any goroutine may call its methods.
type Position struct {
	mu    sync.Mutex // guards the fields below
	next  int64
	known bool
}

// PositionAt returns a Position before the message with the given offset.
func PositionAt(offset int64) *Position { return &Position{next: offset, known: true} }

// Next returns the offset from which messages remain to be moved. known is false before the first delivery.
func (p *Position) Next() (offset int64, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.next, p.known
}

// Offset returns the offset of a delivery from a stream.
func Offset(d *client.Delivery) int64 {
	offset, _ := d.Headers[OffsetKey].(int64)
	return offset
}

// arrived makes an unknown p the position before the given offset.
func (p *Position) arrived(offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.known {
		p.next, p.known = offset, true
	}
}

func (p *Position) set(next int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = next
}
