package amqp

import (
	"bytes"
	"testing"
)

func TestShare(t *testing.T) {
	for _, c := range []struct {
		size, queues int
		shared, id   bool
	}{
		{size: 16, queues: 10},
		{size: 16, queues: 1000, shared: true},
		{size: SharedBodyMin, queues: 1},
		{size: SharedBodyMin, queues: 2, shared: true, id: true},
		{size: 2 * adoptMax, queues: 2, shared: true, id: true},
	} {
		m := Compose("x", "key", &Properties{Flags: FlagPriority, Priority: 3}, bytes.Repeat([]byte{7}, c.size))
		m.SetAnnotations(Annotations{}.WithBCC([]string{"hidden"}))
		want := m.Clone()
		shared := m.Share(c.queues)
		m.Release(1)
		if (shared != nil) != c.shared {
			t.Fatalf("%+v: shared is %v", c, shared != nil)
		} else if shared == nil {
			continue
		}
		if (shared.BodyID != 0) != c.id || !bytes.Equal(shared.AppendBody(nil), want.Body) ||
			!bytes.Equal(shared.Address, want.Address) || shared.Priority != 3 || len(shared.Annotations().BCC()) != 1 {
			t.Errorf("%+v: the shared message differs", c)
		}
		cache := Budget{Limit: 1}
		for range c.queues {
			if new(Arena).Adopt(shared, &cache) != shared {
				t.Fatalf("%+v: a queue copies the message", c)
			}
		}
		if got := cache.Used(); got > int64(3*shared.Footprint()) {
			t.Errorf("%+v: all queues together are charged %d bytes", c, got)
		}
		shared.Release(int32(c.queues) + 1)
		if got := cache.Used(); got != 0 {
			t.Errorf("%+v: %d bytes stay charged", c, got)
		}
	}
}

// A queue that keeps a message from another node keeps no other body of the same frame.
func TestAttachedMessageKeepsOnlyItsBody(t *testing.T) {
	sent := Compose("x", "key", &Properties{}, make([]byte, SharedBodyMin))
	frame := NewBuffer(100)
	for _, size := range []int{SharedBodyMin, LargeBody} {
		body := TightBuffer(size)
		copy(body.Bytes(), sent.Body)
		frame.Attach(Attachment{ID: 7, Body: body.Bytes()[:size]}, body)
		body.Release(1)
	}
	m, err := RestoreAttached(frame, sent.Address, sent.Header, frame.Attachments()[0])
	if err != nil {
		t.Fatal(err)
	}
	var cache Budget
	kept := new(Arena).Adopt(m, &cache)
	frame.Release(1)
	if got := cache.Used(); kept != m || got > 4*SharedBodyMin || !bytes.Equal(kept.Body, sent.Body) {
		t.Errorf("%d bytes are kept; with a copy: %v", got, kept != m)
	}
	kept.Release(1)
}

// A frame's buffer keeps its attachments, and they count against a budget along with the frame.
func TestAttachmentsLiveWithTheirFrame(t *testing.T) {
	frame, body := NewBuffer(100), NewBuffer(LargeBody)
	frame.Attach(Attachment{Body: body.Bytes()}, body)
	body.Release(1)
	var cache Budget
	frame.charge(&cache)
	if got := cache.Used(); got != bufferMin+LargeBody {
		t.Errorf("%d bytes are charged", got)
	}
	frame.Release(1)
	if got := cache.Used(); got != 0 {
		t.Errorf("%d bytes stay charged", got)
	}
}
