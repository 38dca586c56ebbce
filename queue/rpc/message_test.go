package rpc

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// frames writes RPC messages and returns the frames.
func frames(s Session, messages []Message) (all []amqp.NodeFrame) {
	w := Writer{Send: func(f amqp.NodeFrame) { all = append(all, f.Keep()) }}
	w.Write(s, messages)
	w.Flush()
	return all
}

func joined(f amqp.NodeFrame) []byte { return bytes.Join(f.Parts, nil) }

// parse reads frames as a link does: out of buffers.
func parse(t *testing.T, all []amqp.NodeFrame) (s Session, messages []Message) {
	t.Helper()
	for _, f := range all {
		body := joined(f)
		b := amqp.NewBuffer(len(body))
		for _, a := range f.Attachments {
			b.Attach(a, nil)
		}
		var rest []byte
		var err error
		s, rest, err = ParseSession(b.Bytes()[:copy(b.Bytes(), body)])
		if err != nil {
			t.Fatal(err)
		}
		messages, err = Parse(rest, b, messages)
		if err != nil {
			t.Fatal(err)
		}
	}
	return s, messages
}

// plain splits an RPC message into parts that can be compared.
func plain(n Message) (Message, string) {
	m := n.Message
	n.Message = nil
	if m == nil {
		return n, ""
	}
	return n, fmt.Sprintf("%d|%s|%s|%s|%s", m.BodyID, m.Address, m.Header, m.AppendBody(nil), m.Annotations().BCC())
}

func same(t *testing.T, got, want []Message) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d RPC messages, want %d", len(got), len(want))
	}
	for i := range got {
		g, gm := plain(got[i])
		w, wm := plain(want[i])
		if !reflect.DeepEqual(g, w) || gm != wm {
			t.Errorf("note %d: %+v %.100q, want %+v %.100q", i, g, gm, w, wm)
		}
	}
}

func message(size int, bcc ...string) *amqp.Message {
	m := amqp.Compose("x", "key", &amqp.Properties{Flags: amqp.FlagContentType, ContentType: "text/plain"},
		bytes.Repeat([]byte("b"), size))
	m.SetAnnotations(amqp.Annotations{}.WithBCC(bcc))
	return m
}

func TestWhatIsWrittenIsRead(t *testing.T) {
	messages := []Message{
		{Kind: Open, Number: 1<<64 - 1},
		{Kind: Put, Flags: Again | Letter, Number: 7, Message: message(0)},
		{Kind: Put, Number: 8, Message: message(spliceFrom - 1)},
		{Kind: Put, Number: 9, Message: message(spliceFrom, "k1", "k2")},
		{Kind: Put, Number: 10, Message: message(amqp.SharedBodyMin, "k1").Share(2)},
		{Kind: Put, Number: 11, Message: message(amqp.SharedBodyMin + 1).Share(2)},
		{Kind: Consume, Flags: NoAck, Consumer: 1<<32 - 1, Number: 3, Amount: 100,
			More: &More{Tag: "c", Priority: -5, Held: 2, Credit: 9}},
		{Kind: Credit, Consumer: 4, Amount: 1 << 63},
		{Kind: Deliver, Flags: Redelivered, Consumer: 4, Number: 1 << 40, Message: message(3 * frameMax)},
		{Kind: Answer, Number: 3, Amount: 5, More: &More{Code: amqp.NotFound, Text: "no"}},
		{Kind: Answer, Number: 4},
	}
	for range 2000 {
		messages = append(messages,
			Message{Kind: Ack, Number: 12345}, Message{Kind: Got, Number: 1, Message: message(200)})
	}
	s := Session{Queue: 5, Number: 6, Back: true}
	all := frames(s, messages)
	if len(all) < 3 {
		t.Errorf("%d frames: they should be cut", len(all))
	}
	gotSession, got := parse(t, all)
	if gotSession != s {
		t.Errorf("session %+v, want %+v", gotSession, s)
	}
	same(t, got, messages)
}

// Nodes of different versions must agree on where a kind has its fields.
func TestLayout(t *testing.T) {
	m := message(0)
	for want, n := range map[string]Message{ // kind, flags, Number, Consumer, Amount
		"43 01 0000000000000002 00 03": NewOutcome(2, 3, Accepted),
		"45 80 0000000000000002 04 03": NewGot(2, m, 3, 4, Redelivered),
		"03 07 0000000000000002 00 00": {Kind: Put, Flags: Stays | Again | Letter, Number: 2, Message: m},
		"0b 18 0000000000000002 04 03": {Kind: Consume, Flags: NoAck | Exclusive, Number: 2, Consumer: 4, Amount: 3},
		"12 60 0000000000000002 00 00": {Kind: Delete, Flags: IfUnused | IfEmpty, Number: 2},
		"46 01 0000000000000000 04 00": {Kind: Paused, Flags: Short, Consumer: 4},
		"1d 00 0000000000000002 00 00": {Kind: Annotate, Number: 2},
		"1e 00 0000000000000002 00 03": {Kind: Browse, Number: 2, Amount: 3},
		"4f 00 0000000000000002 00 03": {Kind: Failures, Number: 2, Amount: 3},
		"50 00 0000000000000002 04 03": {Kind: Found, Number: 2, Consumer: 4, Amount: 3, Message: m},
		"49 01 0000000000000002 00 00": {Kind: Answer, Flags: Unused, Number: 2},
	} {
		b := joined(frames(Session{}, []Message{n})[0])[headSize:]
		if got := fmt.Sprintf("% x %x % x", b[:2], b[2:10], b[10:12]); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// A Writer makes a frame for each RPC session, and sends nothing twice.
func TestConversationsHaveTheirOwnFrames(t *testing.T) {
	sent := 0
	w := Writer{Send: func(amqp.NodeFrame) { sent++ }}
	w.Flush()
	w.Write(Session{Queue: 1, Number: 1}, []Message{{Kind: Sync}})
	w.Write(Session{Queue: 1, Number: 1}, []Message{{Kind: Sync}})
	w.Write(Session{Queue: 1, Number: 2}, []Message{{Kind: Sync}})
	w.Flush()
	w.Flush()
	if sent != 2 {
		t.Errorf("%d frames, want 2", sent)
	}
}

// FuzzParse: no frame makes Parse panic, and a valid one is written and parsed the same again.
func FuzzParse(f *testing.F) {
	for _, messages := range [][]Message{
		{{Kind: Open, Number: 3}, {Kind: Put, Number: 1, Message: message(10, "bcc")}},
		{{Kind: Consume, Consumer: 1, More: &More{Tag: "c"}}, {Kind: Credit, Consumer: 1, Amount: 5}},
		{{Kind: Got, Number: 3, Message: message(5)}, {Kind: Answer, Number: 4, More: &More{Stats: []byte("{}")}}},
	} {
		f.Add(joined(frames(Session{Queue: 1, Number: 2}, messages)[0]))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		b := amqp.NewBuffer(len(frame))
		copy(b.Bytes(), frame)
		s, rest, err := ParseSession(b.Bytes()[:len(frame)])
		if err != nil {
			return
		}
		messages, err := Parse(rest, b, nil)
		if err != nil || len(messages) == 0 {
			return
		}
		again, got := parse(t, frames(s, messages))
		if again != s {
			t.Errorf("session %+v, want %+v", again, s)
		}
		same(t, got, messages)
	})
}
