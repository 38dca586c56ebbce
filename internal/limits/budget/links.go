package budget

import (
	"sync/atomic"
	"time"
)

const (
	// CopyFactor is how often a link's copy of a message is charged: the client library grows the copy by steps, and
	// copies it again to publish it.
	CopyFactor = 2
	// CopyOverhead is the approximate number of bytes for a delivery in the client library and the link.
	CopyOverhead = 512
	// LinkRetry is the interval at which a link without room asks again. Nothing tells it when others release memory.
	LinkRetry = 250 * time.Millisecond
)

// linkMinimum is the number of bytes up to which a link that holds a message may take more, whatever other links hold.
// The charge for the link's definition covers it.
const linkMinimum = 64 << 10

// Links is the part of a vhost's account for messages that shovels and federation links hold. Any goroutine may call
// its methods.
//
// A blocked link keeps its messages for as long as it is blocked. So the links leave room for the vhost's queues, whose
// consumers may have to unblock them, and for the first message of other links.
type Links struct {
	Account *Account // must not change while bytes are charged
	used    atomic.Int64
}

// Add charges n bytes, whether there is room or not. n is negative when memory is released.
func (l *Links) Add(n int64) {
	l.used.Add(n)
	l.Account.Add(n)
}

// Room returns how many more bytes a link may take that holds the given number of bytes. With a positive result the
// link may take a message of any size.
func (l *Links) Room(held int64) int64 {
	used, room := l.used.Load(), l.Account.Room()
	if held == 0 && used >= Minimum && used >= Alpha*room {
		return 0
	}
	return max((room-used)/2, linkMinimum) - held
}
