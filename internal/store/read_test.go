package store_test

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// Scattered records share reads, but their messages do not retain the gaps between them.
func TestReadScattered(t *testing.T) {
	r := newRig(t)
	r.opt.NewBuffer = func(size int) store.Buffer { return amqp.NewBuffer(size) }
	r.opt.IndexMax = 1 << 20 // a read ends at a page of the index that is on disk
	r.open()
	defer r.close()
	q := r.queue(1)
	var seqs []uint64
	for seq := uint64(1); seq <= 400; seq++ {
		body := make([]byte, 64)
		if seq%10 == 0 {
			seqs, body[63] = append(seqs, seq), byte(seq)
		}
		q.Message(&store.Message{Seq: seq, Body: body})
	}
	q.Submit()
	r.events.durable(400)

	read := make(chan []store.Message)
	q.ReadEach(seqs, 1<<20, func(list []store.Message, _ error) { read <- list })
	list, retained := <-read, 0
	if len(list) != len(seqs) {
		t.Fatalf("%d messages, want %d", len(list), len(seqs))
	}
	for i, m := range list {
		if m.Seq != seqs[i] || m.Body[63] != byte(m.Seq) {
			t.Errorf("message %d is %+v", seqs[i], m)
		}
		if i == 0 || m.Memory != list[i-1].Memory {
			retained += len(m.Memory.(*amqp.Buffer).Bytes())
		}
	}
	if retained > 16<<10 {
		t.Errorf("%d small messages retain %d bytes", len(list), retained)
	}
}
