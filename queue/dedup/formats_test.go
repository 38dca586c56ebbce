package dedup

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "dedup")
	g.Constants("key kinds", Forwarded, Transactional, Abandoned, Check, Commit, Rollback, GiveUp, CheckReceipt,
		Checkpoint, End, Direct, Attach, Probe, Release, Session)
	g.Constants("entry kinds", entrySnapshot, entryScope, entryID, entrySeen, entryRefused, entryRemaining,
		entryAttachment)
	g.Text("limits", KeyWindow, WindowMax)
	id := DigestOf([]byte("id"))
	m := amqp.Compose("", "", &amqp.Properties{}, nil)
	defer m.Release(1)
	formats.Check(g, "key", Key{Kind: Forwarded, ID: id, Scope: 2, Size: 3, Expires: 400}, func(k *Key) []byte {
		k.PutOwned(m, "owner")
		return m.Annotations().Append(nil)
	}, func([]byte) (Key, error) { return KeyOf(m), formats.OK(OwnerOf(m) == "owner") })

	var x Index
	e, producer := &x.delta, producerKey(amqp.UserHash{1}, id)
	e.id(2, 3, knownID{id, 400})
	e.sequence(producer, 6)
	e.sequence(producer, 7)
	e.endRun()
	e.sequences(entryRefused, producer, seqset.Range{From: 13, To: 15})
	e.remaining(16, "queues")
	e.attachment([]byte("attachment"))
	delta := x.Changes(0, false)
	g.Bytes("delta", delta)

	read := NewIndex(nil)
	read.Replay(0, delta)
	read.Attachment = func() []byte { return slices.Concat(read.attachments...) }
	snapshot := read.Changes(0, true)
	g.Bytes("snapshot", snapshot)
	g.Equal("delta", snapshot[1:], delta)
}
