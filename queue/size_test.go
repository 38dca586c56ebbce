package queue

import (
	"reflect"
	"testing"
	"unsafe"
)

// A broker may have very many idle queues. This struct is most of their memory; the allocator rounds it up to 288
// bytes.
func TestIdleQueueIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(Queue{}); size > 288 {
		t.Errorf("a Queue has %d bytes", size)
	}
	if size := unsafe.Sizeof(live{}); size > 888 { // with the allocator's header, 896
		t.Errorf("a queue with a consumer has %d bytes more", size)
	}
}

// A queue that is no longer used takes as much memory as one that never was, and the shared empty state is unchanged.
func TestIdleQueuesShareOne(t *testing.T) {
	q := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	s := &benchSession{q: q}
	for range 3 {
		c := &Consumer{Session: s, Prefetch: 10}
		if err := q.Consume(c, func() {}); err != nil {
			t.Fatal(err)
		}
		events, release := benchEvents(10)
		q.Submit(events[:5])
		if q.state.live == idleLive {
			t.Error("a queue in use has nothing")
		}
		s.settle()
		q.Leave(s)
		release()
		if q.state.live != idleLive || q.timer != nil {
			t.Error("an idle queue has more than it needs")
		}
	}
	levelsAreEmpty := reflect.DeepEqual(idleLive.ready.levels, new(live).one[:])
	if !levelsAreEmpty || idleLive.unacked.gen != 0 || idleLive.dirty || idleLive.members != nil {
		t.Errorf("somebody has written to what all idle queues share: %+v", idleLive)
	}
}
