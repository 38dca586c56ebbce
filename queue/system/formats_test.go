package system

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue/internal/dedup"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "system")
	m := amqp.Compose("exchange", "key", &amqp.Properties{}, nil)
	defer m.Release(1)
	RestoreDelayed(m, 300, "queue")
	g.Bytes("restored delayed message", m.Annotations().Append(nil))
	due, only, _ := restoredAs(m)
	g.Equal("restored delayed message", []any{due, only}, []any{int64(300), "queue"})
	goldenMQTT(g, m)

	attach := (&Connection{owner: "owner", session: 1, place: place{2, 3}}).Attach("name", 300)
	defer attach.Release(1)
	g.Bytes("attach", attach.AppendBody(attach.Annotations().Append(nil)))
	name, since := parseAttach(attach)
	g.Equal("attach", []any{name, since}, []any{"name", int64(300)})
	formats.Check(g, "signature", signature{packet{1, 2}, place{3, 4}, 500}, func(s *signature) []byte {
		(&Connection{session: s.session, place: s.place}).sign(m, dedup.Key{}, s.id, s.digest)
		return []byte(m.Annotations().Get(amqp.AnnotationPacket))
	}, func([]byte) (signature, error) { return signatureOf(m), nil })
	ids := unreleased{ids: packetIDs{{2, 300}}, digests: []idDigest{{4, 500}}}
	formats.Check(g, "unreleased packets", ids, func(u *unreleased) []byte { return u.append(nil) },
		func(b []byte) (unreleased, error) { return readUnreleased(&amqp.Cursor{Rest: b}), nil })
	s := session{name: "name", since: 6, failed: []store.Range{{From: 7, To: 8}}, unreleased: ids}
	g.Bytes("session", s.encode(9))

	g.Bytes("key of a transaction", TransactionName{"owner", "id", false}.key().Append(nil))
	g.Bytes("key of an atomic commit", TransactionName{"owner", "id", true}.key().Append(nil))
	// The encoder of a whole checkpoint needs a running queue.
	b := position{4, 6}.append(append(position{1, 2}.append([]byte{byOwners, 1, 'o', 5}), 3))
	g.Bytes("checkpoint", b)
	g.Equal("checkpoint", parseCheckpoint(b).byOwner["o"], checkpoint{position{1, 2}, map[uint64]position{3: {4, 6}}})
}

func goldenMQTT(g *formats.Golden, m *amqp.Message) {
	g.Constants("MQTT operations", SetRetained, ClearRetained, PutEntry, DeleteEntry, SettleWills, RegisterWill,
		CancelWill, TriggerWill, advanceWill, endOfMQTTOperations)
	g.Constants("MQTT questions", askRetained, askEntries, askName, askRoom)
	g.Constants("MQTT limits", withinLimits, RetainedMessages, RetainedBytes, RetainedMemory, SessionMemory)
	g.Text("MQTT entry of the epoch", EpochEntry)
	g.Skip(MQTTWrite{Message: m}) // it is decoded as Value
	value := appendMessageHead(nil, m)
	g.Bytes("MQTT message", value)
	got, err := restoreMessage(value)
	g.NoError(err)
	defer got.Release(1)
	g.Equal("MQTT message", appendMessageHead(nil, got), value)

	s, c := MQTTSession{"queue", 2, 3}, MQTTConnection{Run{4, 5}, 6}
	for op, w := range [endOfMQTTOperations]MQTTWrite{
		SetRetained: {Expires: 300}, PutEntry: {Session: s, Epoch: 7}, DeleteEntry: {Session: s, Epoch: 7},
		SettleWills:  {Connection: c, CleanStart: true},
		RegisterWill: {Session: s, Connection: c, Will: WillOptions{"topic", "user", 8, true}},
		CancelWill:   {Connection: c}, TriggerWill: {Connection: c}, advanceWill: {Connection: c},
	} {
		if op == 0 {
			continue
		}
		w.Operation, w.Key, w.Value = MQTTOperation(op), "key", []byte("value")
		formats.Check(g, fmt.Sprint("MQTT write ", op), w, func(w *MQTTWrite) []byte { return w.appendHead(nil) },
			func(b []byte) (MQTTWrite, error) {
				w, ok := parseMQTTWrite(b)
				return w, formats.OK(ok)
			})
	}

	x := mqtt{mqttState: mqttState{names: map[string]int{"#": 1}}}
	x.retained.Put(retainedMessage{data: "avalue", topicSize: 1, expires: 300})
	x.retained.Put(retainedAt("b"))
	x.entries.Put(storedEntry{session: 2, data: "namevalue", nameSize: 4})
	for _, kind := range []mqttQuestion{askRetained, askEntries, askName} {
		g.Bytes(fmt.Sprint("MQTT answer ", kind), x.Answer(0, []byte{byte(kind), 1, '#', 0, 2}))
	}
}
