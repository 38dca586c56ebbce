package replica

import (
	"bytes"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/mirror"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "replica")
	g.Constants("frame kinds", hello, helloAck, fetchFrame, responseFrame, repairFrame, verifyFrame, damagedFrame)
	g.Constants("entry flags", hasExpiry, hasDeliveries, hasAttachment, mayWait, kindShift, entryHead,
		store.FlagTransient)
	g.Constants("holdings", mirror.Unreadable, mirror.Gone, mirror.Settled, mirror.Absent, mirror.Unknown,
		mirror.Intact)
	g.Skip(store.Message{NoLinger: true, Unawaited: true, Origin: store.Origin{Seq: 1}, More: [][]byte{},
		Memory: new(amqp.Buffer), Err: io.EOF, ID: store.EntryID{Epoch: 1, Index: 1}})
	none, address, props, body := []byte{}, []byte("address"), []byte("props"), []byte("body")
	entries := []store.Message{
		{Seq: 2, Expires: 300, Deliveries: 4, Priority: 5, Flags: 6, MayWait: true, Address: address, Props: props,
			Body: body},
		{Seq: 4, Kind: store.KindProgress, Address: none, Props: none, Body: body},
		{Seq: 7, Address: address, Props: props, Body: body, BodyID: 8},
	}
	formats.Check(g, "entries", entries, func(list *[]store.Message) []byte {
		p := encode(1, *list)
		defer p.release()
		return bytes.Clone(p.b)
	}, func(b []byte) ([]store.Message, error) {
		return parseEntries(nil, b, []amqp.Attachment{{ID: 8, Body: body}}, 1, 7)
	})
	loss := encode(1, []store.Message{store.LossRecord(2, 3)})
	g.Bytes("loss record", loss.b)
	loss.release()

	sent := new(lastFrame)
	r := &Replicas{verifying: make(chan struct{}, 1), fetches: fetches{waiting: map[uint64]chan fetchResponse{}},
		opt:       Options{Net: sent, Log: slog.New(slog.DiscardHandler), Self: func() (m mirror.Member) { return m }},
		decisions: map[mirror.GroupID]*mirror.Decision{300: {InSync: []mirror.Member{{Node: 1}}}}}
	r.peers = map[mirror.NodeID]*peer{1: {}}
	r.peers[1].ready.Store(true)
	number, answers := r.fetches.open(1)
	r.sendResponse(1, number, fetchResponse{first: 2, last: 3, list: entries[:1]})
	g.Bytes("response", sent.b)
	g.NoError(r.fetched(1, sent.b[1:], new(amqp.Buffer)))
	x := <-answers
	g.Equal("response", []uint64{x.first, x.last, x.list[0].Seq}, []uint64{2, 3, 2})
	store.ReleaseAll(x.list)

	(&round{wanted: []mirror.Index{10}}).collect(&replica{r: r, id: 300}, r.decisions[300], []uint64{10, 11}, false)
	g.Bytes("repair", sent.b)
	r.askToVerify(t.Context(), 1, 300, mirror.Range{From: 10, To: 11})
	g.Bytes("verify", sent.b)
	(&copies{r: r, id: 300}).ask(&fetch{from: 10, to: 11, maxBytes: 12,
		done: func([]store.Message, error) {}})
	g.Bytes("fetch", sent.b)
}

// lastFrame keeps a frame and reports a failure, so that the sender awaits no answer.
type lastFrame struct {
	Net
	b []byte
}

func (l *lastFrame) Send(_ mirror.NodeID, f amqp.NodeFrame) error {
	l.b = slices.Concat(f.Parts...)
	return io.ErrClosedPipe
}
