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
	mu        sync.Mutex // guards the fields below
	unsettled []int64    // offsets of the present consumer's deliveries that are not acknowledged, in order
	next      int64
	known     bool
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

// restart forgets the deliveries of the former consumer.
func (p *Position) restart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsettled = nil
}

func (p *Position) arrived(offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.known {
		p.next, p.known = offset, true
	}
	p.unsettled = append(p.unsettled, offset)
}

// settled moves p behind the next n deliveries.
func (p *Position) settled(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next, p.unsettled = p.unsettled[n-1]+1, p.unsettled[n:]
}
