package amqp

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func fieldsOf(p Properties) *Fields {
	var f Fields
	f.Parse(AppendHeader(nil, &p, 0))
	return &f
}

func rawTable(t Table) RawTable { return AppendTable(nil, t)[4:] }

func showAddress(address []byte) string {
	if address == nil {
		return "none"
	}
	exchange, key := SplitAddress(address)
	return fmt.Sprintf("%s|%s", exchange, key)
}

func TestReplyAddresses(t *testing.T) {
	long := strings.Repeat("k", ShortMax)
	for _, tt := range []struct{ exchange, key, replyTo, topic string }{
		{"", "a b", "a b", ""},
		{"", "/q", "/queues/%2Fq", ""},
		{TopicExchange, "a.b", "/exchanges/amq.topic/a.b", "a.b"},
		{TopicExchange, long, "", long},
		{"x", "", "/exchanges/x", ""},
		{"x/y", "k", "/exchanges/x%2Fy/k", ""},
	} {
		address := AppendAddress(nil, tt.exchange, tt.key)
		var f Fields
		f[PropReplyTo], f[PropHeaders] = AppendReplyTo([]byte{}, address), AppendReplyTopic(nil, address, TopicExchange)
		if string(f[PropReplyTo]) != tt.replyTo || !bytes.Equal(f.ReplyAddress(nil), address) ||
			string(f.ReplyTopic(nil, TopicExchange)) != tt.topic {
			t.Errorf("%s is stored as %q", showAddress(address), f)
		}
		if path := f[PropReplyTo]; IsPath(path) && !bytes.Equal(ResolveReply(path), address) {
			t.Errorf("%s is resolved as %s", path, showAddress(ResolveReply(path)))
		}
	}
	for key, want := range map[string]string{
		"exchanges/x/k": "x|k", "/topic/k": "none", "/queues/q": "none",
		"q": "none", "topic/k": "none", "/k": "none",
	} {
		if got := showAddress(ResolveReply([]byte(key))); got != want {
			t.Errorf("%s is resolved as %s, want %s", key, got, want)
		}
	}
	both := fieldsOf(Properties{
		Flags: FlagReplyTo | FlagHeaders, ReplyTo: "q", Headers: Table{{ReplyTopicHeader, "k"}},
	})
	if showAddress(both.ReplyAddress(nil)) != "|q" || string(both.ReplyTopic(nil, "any")) != "k" {
		t.Error("a requester cannot name a queue and a topic")
	}
}

func TestKeyOf(t *testing.T) {
	death := func(queue, exchange, key string) Table {
		return Table{{"queue", queue}, {"reason", "rejected"}, {"exchange", exchange}, {"routing-keys", Array{key}}}
	}
	died := func(deaths ...any) Table {
		return Table{{"x-death", Array(deaths)}, {"x-first-death-queue", "first"}, {"x-first-death-reason", "rejected"}}
	}
	for _, tt := range []struct {
		name, exchange, key string
		headers             Table
		want                []byte
	}{
		{"the routing key", "x", "k", nil, []byte("k")},
		{"an empty routing key", "x", "", nil, nil},
		{"a queue's name", "", "q", nil, nil},
		{"the header", "x", "k", Table{{KeyHeader, []byte{}}}, []byte{}},
		{"a void header", "x", "k", Table{{KeyHeader, nil}}, nil},
		{"a dead letter", "dlx", "failed", died(death("retry", "dlx", "later"), death("first", "x", "k")), []byte("k")},
		{"a dead letter without a key", "dlx", "failed", died(death("first", "", "first")), nil},
		{"a client's own x-death", "x", "k", died("text", int32(1)), []byte("k")},
	} {
		got := KeyOf(tt.exchange, []byte(tt.key), rawTable(tt.headers))
		if !bytes.Equal(got, tt.want) || (got == nil) != (tt.want == nil) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Any key and any correlation id survive a protocol that has only text.
func FuzzHeaderText(f *testing.F) {
	for _, seed := range []string{"", "text", "null", "\x00\x00\x00\x07", "\xff", strings.Repeat("c", 300)} {
		f.Add([]byte(seed), true)
	}
	f.Add([]byte{}, false)
	f.Fuzz(func(t *testing.T, value []byte, present bool) {
		if bytes.HasPrefix(value, []byte(binaryIDPrefix)) {
			return // it stands for a binary id
		}
		key := append([]byte{}, value...)
		if !present {
			key = nil
		}
		name, kind, raw, _ := RawTable(AppendKey(nil, key)).CutField()
		name, text, ok := HeaderText(name, kind, raw, nil)
		got := KeyOf("x", []byte("other"), AppendHeaderText(nil, name, text))
		if !ok || !IsText(text) || !bytes.Equal(got, key) || (got == nil) != (key == nil) {
			t.Errorf("the key %q comes back from %s=%q as %q", key, name, text, got)
		}

		sent, back := Fields{PropHeaders: AppendCorrelation(nil, value)}, Fields{}
		back[PropHeaders], ok = AppendCorrelationText(nil, sent.Text(PropCorrelationID, nil))
		if id, _ := back.Correlation(); !ok || !bytes.Equal(id, value) {
			t.Errorf("the id %q comes back as %q", value, id)
		}
	})
}

func TestTake(t *testing.T) {
	for pair, want := range map[string]bool{
		"amqp.type=": true, "amqp.priority=255": true, "amqp.expiration=5": true,
		"amqp.priority=256": false, "amqp.expiration=-1": false, "amqp.user_id=admin": false, "=": false, "a=b": false,
		"content-type=a": false, "amqp.type=" + strings.Repeat("t", 256): false,
	} {
		var f Fields
		name, text, _ := bytes.Cut([]byte(pair), []byte("="))
		if f.Take(^uint16(FlagContentType), name, text) != want {
			t.Errorf("%s: want %t", pair, want)
		}
		if _, err := ParseProperties(f.AppendHeader(nil, 0)); err != nil {
			t.Errorf("%s: %v", pair, err)
		}
	}
}

func TestReplacedBodyIsNoText(t *testing.T) {
	f := Fields{PropHeaders: AppendBodyType(nil, TextBody)}
	for body, want := range map[string]bool{"é": true, "": true, "\xff": false} {
		if got := f.BodyType(&Message{Body: []byte(body), Size: len(body)}) == TextBody; got != want {
			t.Errorf("%q: %t", body, got)
		}
	}
}
