package state

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/system"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestFormats(t *testing.T) {
	g := formats.Open(t, "mqtt-state")
	for _, s := range queueTypes {
		g.Text("system queue", s.Name, s.PlaceholderType, s.LogKind)
	}
	m := amqp.Compose("exchange", "key", &amqp.Properties{}, nil)
	defer m.Release(1)
	system.RestoreDelayed(m, 300, "queue") // for an annotation
	goldenStore(g, m)

	attach := (&qos2Connection{owner: "owner", session: 1, place: place{2, 3}}).Attach("name", 300)
	defer attach.Release(1)
	g.Bytes("attach", attach.AppendBody(attach.Annotations().Append(nil)))
	name, since := parseAttach(attach)
	g.Equal("attach", []any{name, since}, []any{"name", int64(300)})
	formats.Check(g, "signature", signature{packetKey{1, 2}, place{3, 4}, 500}, func(s *signature) []byte {
		(&qos2Connection{session: s.session, place: s.place}).sign(m, dedup.Key{}, s.id, s.digest)
		return []byte(m.Annotations().Get(amqp.AnnotationPacket))
	}, func([]byte) (signature, error) { return signatureOf(m), nil })
	ids := unreleased{ids: packetIDs{{2, 300}}, digests: []idDigest{{4, 500}}}
	formats.Check(g, "unreleased packets", ids, func(u *unreleased) []byte { return u.append(nil) },
		func(b []byte) (unreleased, error) { return readUnreleased(&amqp.Cursor{Rest: b}), nil })
	s := session{name: "name", since: 6, failed: []store.Range{{From: 7, To: 8}}, unreleased: ids}
	g.Bytes("session", s.encode(9))
}

func goldenStore(g *formats.Golden, m *amqp.Message) {
	g.Constants("MQTT operations", opSetRetained, opClearRetained, opPutEntry, opDeleteEntry, opSettleWills,
		opRegisterWill,
		opCancelWill, opTriggerWill, opAdvanceWill, endOfOperations)
	g.Constants("MQTT questions", askRetained, askEntries, askName, askRoom)
	g.Constants("MQTT limits", withinLimits, retainedMessages, retainedBytes, retainedMemory, sessionMemory)
	g.Text("MQTT entry of the epoch", epochEntry)
	g.Skip(write{Message: m}) // it is decoded as Value
	value := appendMessageHead(nil, m)
	g.Bytes("MQTT message", value)
	got, err := restoreMessage(value)
	g.NoError(err)
	defer got.Release(1)
	g.Equal("MQTT message", appendMessageHead(nil, got), value)

	s, c := sessionRef{"queue", 2, 3}, connectionID{broker.Incarnation{Member: 4, Start: 5}, 6}
	for op, w := range [endOfOperations]write{
		opSetRetained: {Expires: 300}, opPutEntry: {Session: s, Epoch: 7}, opDeleteEntry: {Session: s, Epoch: 7},
		opSettleWills:  {Connection: c, CleanStart: true},
		opRegisterWill: {Session: s, Connection: c, Will: willOptions{"topic", "user", 8, true}},
		opCancelWill:   {Connection: c}, opTriggerWill: {Connection: c}, opAdvanceWill: {Connection: c},
	} {
		if op == 0 {
			continue
		}
		w.Operation, w.Key, w.Value = operation(op), "key", []byte("value")
		formats.Check(g, fmt.Sprint("MQTT write ", op), w, func(w *write) []byte { return w.appendHead(nil) },
			func(b []byte) (write, error) {
				w, ok := parseWrite(b)
				return w, formats.OK(ok)
			})
	}

	x := storeEngine{names: map[string]int{"#": 1}}
	x.retained.Put(retainedMessage{data: "avalue", topicSize: 1, expires: 300})
	x.retained.Put(retainedAt("b"))
	x.entries.Put(storedEntry{session: 2, data: "namevalue", nameSize: 4})
	for _, kind := range []question{askRetained, askEntries, askName} {
		g.Bytes(fmt.Sprint("MQTT answer ", kind), x.Answer(0, []byte{byte(kind), 1, '#', 0, 2}))
	}
}
