package queue

import (
	"container/heap"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// Grouping defines order by key (x-message-group). The zero Grouping means that messages have no keys.
type Grouping struct {
	Header     string // has the key, unless RoutingKey is set
	RoutingKey bool
	InFlight   int  // most unsettled messages of one key, all at one consumer; at least 1
	RetryPass  bool // later messages of a key may pass one that waits for its Retry
}

// keyOf returns the key of m, which is empty if it has none. The result is a slice of m or of scratch.
func (g *Grouping) keyOf(m *amqp.Message, scratch []byte) []byte {
	if g.RoutingKey {
		return m.RoutingKey()
	}
	return amqp.Headers(m.Header).Text(g.Header, scratch)
}

// keyNameMax is the number of bytes of a key that are kept to show it. A key may be as long as a frame, and the
// messages that wait for a retry are on disk.
const keyNameMax = 255

// nameOf returns the key of m, for an operator.
func (g *Grouping) nameOf(m *amqp.Message) string {
	var scratch [amqp.TextMax]byte
	k := g.keyOf(m, scratch[:0])
	return string(k[:min(len(k), keyNameMax)])
}

// A keyID is the hash of a key, the same on all nodes; 0 stands for no key. Two keys with one hash would wait for each
// other, which breaks no order.
type keyID uint64

// idOf returns the ID of m's key.
func (g *Grouping) idOf(m *amqp.Message) keyID {
	if g.InFlight == 0 {
		return 0
	}
	var scratch [amqp.TextMax]byte
	if k := g.keyOf(m, scratch[:0]); len(k) > 0 {
		return keyID(xxh3.Hash(k) | 1)
	}
	return 0
}

// idOfReturned returns the ID of the key of a message that has been delivered. held is the key that the delivery held.
func (g *Grouping) idOfReturned(it *item, held keyID) keyID {
	if it.evicted() {
		return held
	}
	return g.idOf(it.msg)
}

// sameKeys reports whether each message has the same key in g and in other.
func (g *Grouping) sameKeys(other *Grouping) bool {
	return g.Header == other.Header && g.RoutingKey == other.RoutingKey
}

// A key is the state of a key that is in use: some of its messages are unsettled, wait for a retry, or were passed
// over.
type key struct {
	id        keyID
	unsettled int       // deliveries and reservations, including those that an earlier leader has made
	owner     *Consumer // has all of these and may get more; nil: no consumer may until they are settled
	delayed   int       // messages that hold the key while they wait for a retry
	name      string    // set only if there were any, or if a message was evicted

	backlogs []backlog // the ready messages that the cursors have passed, by descending level; no backlog is empty
	one      [1]backlog

	parked Place    // of its first message, while that waits for a consumer which selects it; else Seq is 0
	first  Place    // of the next message, while the key is in a heap
	heap   *keyHeap // nil if no message of the key may be delivered now
	at     int      // index in heap
	next   *key     // in the list of unused keys
}

// A backlog holds the numbers of a key's waiting messages of one level. Some may have left the queue meanwhile.
type backlog struct {
	seqset.MinQueue
	level uint8
}

// backlog returns the backlog for a level, which the caller must not leave empty.
func (k *key) backlog(level uint8) *backlog {
	i := 0
	for i < len(k.backlogs) && k.backlogs[i].level > level {
		i++
	}
	switch {
	case len(k.backlogs) == 0:
		k.backlogs = k.one[:]
		k.one[0].Reset()
		k.one[0].level = level
	case i == len(k.backlogs) || k.backlogs[i].level != level:
		k.backlogs = slices.Insert(k.backlogs, i, backlog{level: level})
	}
	return &k.backlogs[i]
}

// head returns the place of the first of the key's waiting messages.
func (k *key) head() Place { return Place{k.backlogs[0].level, k.backlogs[0].Peek()} }

// pop removes the first of the key's waiting messages.
func (k *key) pop() {
	k.backlogs[0].Pop()
	if k.backlogs[0].Len() == 0 {
		k.backlogs = k.backlogs[1:]
	}
}

// waiting returns the number of messages in the key's backlogs.
func (k *key) waiting() (n int) {
	for i := range k.backlogs {
		n += k.backlogs[i].Len()
	}
	return n
}

// move puts k into the heap h, at the position for its first message. h may be nil.
func (k *key) move(h *keyHeap) {
	if k.heap != nil && k.heap != h {
		heap.Remove(k.heap, k.at)
		k.heap = nil
	}
	if h == nil {
		return
	}
	k.first = k.head()
	if k.heap == nil {
		k.heap = h
		heap.Push(h, k)
	} else {
		heap.Fix(h, k.at)
	}
}

// A keyHeap orders keys by the places of their next messages.
type keyHeap []*key

// Len implements heap.Interface, like the next four.
func (h *keyHeap) Len() int           { return len(*h) }
func (h *keyHeap) Less(i, j int) bool { return (*h)[i].first.Compare((*h)[j].first) < 0 }

func (h *keyHeap) Swap(i, j int) {
	v := *h
	v[i], v[j] = v[j], v[i]
	v[i].at, v[j].at = i, j
}

func (h *keyHeap) Push(x any) {
	k := x.(*key)
	k.at = len(*h)
	*h = append(*h, k)
}

func (h *keyHeap) Pop() any {
	last := len(*h) - 1
	(*h)[last] = nil
	*h = (*h)[:last]
	return nil
}
