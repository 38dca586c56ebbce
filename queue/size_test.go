package queue

import (
	"reflect"
	"slices"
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
		t.Errorf("a queue with messages has %d bytes more", size)
	}
}

// The next queue gets the work, and may wait with it among thousands of others.
func TestPooledWorkHasNoLargeInbox(t *testing.T) {
	q := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	events, release := benchEvents(10)
	defer release()
	q.enter(slices.Repeat(events[:1], 1000)...)
	w := q.work
	q.runToEnd()
	if slots := cap(w.inbox) + cap(w.spare); slots > smallInbox {
		t.Errorf("it keeps room for %d events", slots)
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
		if q.state.live != idleLive || q.state.clients != noClients || q.timer != nil {
			t.Error("an idle queue has more than it needs")
		}
	}
	levelsAreEmpty := reflect.DeepEqual(idleLive.ready.levels, new(live).one[:])
	if !levelsAreEmpty || idleLive.unacked.gen != 0 || idleLive.dirty || !reflect.ValueOf(*noClients).IsZero() {
		t.Errorf("somebody has written to what all idle queues share: %+v", idleLive)
	}
}

// A queue with a consumer and no message keeps its live state only while it is busy.
func TestRestingQueueIsSmall(t *testing.T) {
	q := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	s := &benchSession{q: q}
	if err := q.Consume(&Consumer{Session: s, Prefetch: 10}, func() {}); err != nil {
		t.Fatal(err)
	}
	if q.state.live != idleLive || q.state.history != nil {
		t.Error("a new consumer makes the queue large")
	}
	for round := range uint64(3) {
		for range busyRuns {
			events, release := benchEvents(1)
			q.Submit(events[:1])
			s.settle()
			release()
		}
		if q.state.live == idleLive {
			t.Error("a busy queue returns its state after each batch")
		}
		st := q.Collect()
		if q.state.live != idleLive || st.Consumers != 1 || !st.Open || st.Counters.Acked != (round+1)*busyRuns {
			t.Errorf("after a collection the queue is small: %v, with %+v", q.state.live == idleLive, st)
		}
	}
}
