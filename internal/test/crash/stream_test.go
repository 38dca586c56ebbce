package crash

import (
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

func streamArgs() client.Table { return client.Table{"x-queue-type": "stream"} }

// A streamRecord is the number of a message, at its offset.
type streamRecord struct {
	offset int64
	n      uint64
}

func recordOf(t *testing.T, d *client.Delivery) streamRecord {
	n, ok := number(d.Body)
	if !ok {
		t.Errorf("a body of %d bytes is damaged: %.40q", len(d.Body), d.Body)
	}
	return streamRecord{d.Headers["x-stream-offset"].(int64), n}
}

// subscribe consumes from a stream. from is a value of x-stream-offset.
func subscribe(ch *client.Channel, stream string, from any) (<-chan client.Delivery, error) {
	if err := ch.Qos(500, 0, false); err != nil {
		return nil, err
	}
	return ch.Consume(stream, "", false, false, false, false, client.Table{"x-stream-offset": from})
}

// publishSure publishes message n, and returns when it is confirmed.
func publishSure(p *process, ch *client.Channel, stream string, n uint64, size int) {
	p.t.Helper()
	if err := ch.Confirm(false); err != nil {
		p.t.Fatal(err)
	}
	d, err := ch.PublishWithDeferredConfirm("", stream, false, false, client.Publishing{Body: body(n, size)})
	if err != nil || !d.Wait() {
		p.t.Fatalf("message %d is not confirmed: %v", n, err)
	}
}

// readStream returns the records of a stream from an offset on, up to that of message last.
func readStream(p *process, stream string, from int64, last uint64) (list []streamRecord) {
	p.t.Helper()
	c := p.dial()
	defer c.Close()
	deliveries, err := subscribe(p.channel(c), stream, from)
	if err != nil {
		p.t.Fatal(err)
	}
	for late := time.After(clusterTimeout); len(list) == 0 || list[len(list)-1].n != last; {
		select {
		case d, ok := <-deliveries:
			if !ok {
				p.t.Fatalf("%s: the consumer is cancelled after %d messages", stream, len(list))
			}
			list = append(list, recordOf(p.t, &d))
			d.Ack(false)
		case <-late:
			p.t.Fatalf("%s: message %d does not come after %d others", stream, last, len(list))
		}
	}
	return list
}

// A chronicle is a stream as its clients see it, over all restarts.
type chronicle struct {
	*topic
	limited bool // retention cuts it

	// guarded by the topic's mu
	at   map[int64]uint64 // messages that were delivered, by offset
	next int64            // offset after the last of them
}

func newChronicle(name string, maxBytes int) *chronicle {
	h := &chronicle{topic: newTopic(name, "", "", streamArgs()), limited: maxBytes > 0, at: map[int64]uint64{}}
	if h.limited {
		h.args["x-max-length-bytes"] = int32(maxBytes)
	}
	return h
}

// see checks that an offset has the same message as before.
func (h *chronicle) see(t *testing.T, r streamRecord) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n, ok := h.at[r.offset]; ok && n != r.n && !t.Failed() {
		t.Errorf("%s: offset %d had message %d, and has %d", h.name, r.offset, n, r.n)
	}
	h.at[r.offset], h.next = r.n, max(h.next, r.offset+1)
}

// follow reads the new messages, until leave is closed or the connection ends.
func (h *chronicle) follow(t *testing.T, ch *client.Channel, leave <-chan struct{}) {
	deliveries, err := subscribe(ch, h.name, "next")
	for err == nil {
		select {
		case <-leave:
			return
		case d, ok := <-deliveries:
			if !ok {
				return
			}
			h.see(t, recordOf(t, &d))
			err = d.Ack(false)
		}
	}
}

// check publishes one more message, and reads the stream from an offset up to it. The messages are in order, each at
// its former offset, and none that was confirmed is missing. Unless gaps are allowed the offsets are consecutive. It
// returns the last offset.
func (h *chronicle) check(p *process, from int64, gaps bool) int64 {
	t := p.t
	t.Helper()
	last := h.published(false)
	list := extend(p, h.name, from, last)
	h.confirm(last, true)
	if !h.limited && list[0].offset != from {
		t.Errorf("%s: it begins at offset %d, want %d", h.name, list[0].offset, from)
	}
	found := map[uint64]bool{}
	for i, r := range list {
		h.see(t, r)
		found[r.n] = true
		if i == 0 {
			continue
		}
		// Retention may cut while the stream is read: it has yet to catch up after the start.
		before := list[i-1]
		if r.offset != before.offset+1 && h.limited {
			found, list[0] = map[uint64]bool{r.n: true}, r
		} else if r.n <= before.n || r.offset != before.offset+1 && !gaps {
			t.Fatalf("%s: %+v comes after %+v", h.name, r, before)
		}
	}
	first, end := list[0], list[len(list)-1]
	if from == 0 && !h.limited {
		first.n = 1
	}
	for n := first.n; n < last; n++ {
		if h.msgs[n].confirmed && !found[n] {
			t.Fatalf("%s: message %d was confirmed and is not there", h.name, n)
		}
	}
	for offset := first.offset; offset < h.next; offset++ {
		if n, ok := h.at[offset]; ok && !found[n] {
			t.Fatalf("%s: message %d was delivered from offset %d and is not there", h.name, n, offset)
		}
	}
	return end.offset
}

// TestStreamOnFullDisk publishes to a stream until the broker blocks or refuses. The retained messages stay whole, a
// limit frees the space, and the offsets go on without a gap, also after a kill.
func TestStreamOnFullDisk(t *testing.T) {
	for _, tt := range []struct {
		name, limit string
		window      int
	}{
		{"alarm", "100MB", 4},
		{"writes fail", "1", 12},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.limit != "1" && !long.Enabled() {
				t.Skip("make long runs it: the alarm is the same for all types of queue")
			}
			p := newProcess(t, smallDisk(t, "400m"), "disk_free_limit.absolute = "+tt.limit+"\n")
			p.start()
			h := newChronicle("q", 0)
			c := p.dial()
			defer c.Close()
			if _, err := p.channel(c).QueueDeclare(h.name, true, false, false, false, h.args); err != nil {
				t.Fatal(err)
			}
			why := publishUntilRefused(t, p, h.topic, tt.window)
			last := uint64(0)
			for h.msgs[last+1] != nil && h.msgs[last+1].confirmed {
				last++
			}
			t.Logf("%d messages of %d KiB confirmed, then %s", last, fillSize>>10, why)
			for i, r := range readStream(p, h.name, 0, last) {
				h.see(t, r)
				if r != (streamRecord{int64(i), uint64(i + 1)}) {
					t.Fatalf("record %d is %+v", i, r)
				}
			}

			p.operate("set_policy", "cut", "^q$", `{"max-length-bytes":30000000}`)
			wait.Until(t, "publishes are taken again", func() bool { return publishOne(p, h.topic) })
			end := h.check(p, int64(last)-10, false)
			p.kill()
			p.start()
			if next := h.check(p, int64(last)-10, false); next != end+1 {
				t.Errorf("offset %d follows %d", next, end)
			}
		})
	}
}
