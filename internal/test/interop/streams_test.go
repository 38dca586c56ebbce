package interop

import (
	"crypto/rand"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// The checks of streams that the other libraries' programs have, for amqp091-go, whose own tests use none.

const (
	offsetKey = "x-stream-offset"
	filterKey = "x-stream-filter"
	valueKey  = "x-stream-filter-value"

	lostAfter = 2 * time.Minute // until a message counts as lost
)

// A stream is a stream with a connection of its own. Its methods fail the test on errors.
type stream struct {
	t    *testing.T
	conn *amqp091.Connection
	ch   *amqp091.Channel
	name string
}

// declareStream declares a stream that is deleted when t ends.
func declareStream(t *testing.T, addr string) *stream {
	s := &stream{t: t, name: prefix("amqp091-go") + "." + t.Name()}
	var err error
	s.conn, err = amqp091.Dial(amqpURL(addr))
	s.check(err)
	t.Cleanup(func() { s.conn.Close() })
	s.ch, err = s.conn.Channel()
	s.check(err)
	_, err = s.ch.QueueDeclare(s.name, true, false, false, false, amqp091.Table{
		amqp091.QueueTypeArg:         amqp091.QueueTypeStream,
		amqp091.StreamMaxAgeArg:      "1h",
		amqp091.StreamMaxLenBytesArg: int64(20e9),
	})
	s.check(err)
	t.Cleanup(func() { s.ch.QueueDelete(s.name, false, false, false) })
	s.check(s.ch.Confirm(false))
	s.check(s.ch.Qos(3, 0, false))
	return s
}

func (s *stream) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// append waits for each confirm, so that each message has a chunk of its own.
func (s *stream) append(headers amqp091.Table, bodies ...string) {
	for _, body := range bodies {
		m := amqp091.Publishing{Headers: headers, Body: []byte(body)}
		confirm, err := s.ch.PublishWithDeferredConfirm("", s.name, false, false, m)
		s.check(err)
		if !confirm.Wait() {
			s.t.Fatalf("%q is not confirmed", body)
		}
	}
}

// read subscribes, publishes an end mark with the filter value "end", and returns all that comes before it.
func (s *stream) read(args amqp091.Table) (got []amqp091.Delivery) {
	mark := rand.Text()
	deliveries, err := s.ch.Consume(s.name, mark, false, false, false, false, args)
	s.check(err)
	s.append(amqp091.Table{valueKey: "end"}, mark)
	for {
		select {
		case d := <-deliveries:
			s.check(d.Ack(false))
			if string(d.Body) == mark {
				s.check(s.ch.Cancel(mark, false))
				return got
			}
			if d.Headers[valueKey] != "end" {
				got = append(got, d)
			}
		case <-time.After(lostAfter):
			s.t.Fatalf("%v: the end did not come, after %d messages", args, len(got))
		}
	}
}

func (s *stream) expect(args amqp091.Table, want string) {
	s.t.Helper()
	got := ""
	for _, d := range s.read(args) {
		got += string(d.Body)
	}
	if got != want {
		s.t.Fatalf("%v: got %q, want %q", args, got, want)
	}
}

func runStreams(t *testing.T, addr string) {
	for name, check := range map[string]func(*stream){
		"stream-offsets": streamOffsets, "stream-time": streamTime,
		"stream-filter": streamFilter, "stream-headers": streamHeaders,
	} {
		t.Run(name, func(t *testing.T) { check(declareStream(t, addr)) })
	}
}

func streamOffsets(s *stream) {
	s.append(nil, strings.Split("abcdefgh", "")...)
	s.expect(amqp091.Table{offsetKey: "last"}, "h")
	s.expect(amqp091.Table{offsetKey: "first"}, "abcdefgh")
	for _, five := range []any{5, int8(5), uint8(5), int16(5), uint16(5), int32(5), uint32(5), int64(5)} {
		s.expect(amqp091.Table{offsetKey: five}, "fgh")
	}
	s.expect(amqp091.Table{offsetKey: "next"}, "")
	last := s.read(amqp091.Table{offsetKey: 0})[7].Headers[offsetKey].(int64)
	s.append(nil, "i")
	s.expect(amqp091.Table{offsetKey: last + 1}, "i")
}

func streamTime(s *stream) {
	before := time.Now()
	s.append(nil, "a", "b", "c")
	s.expect(amqp091.Table{offsetKey: before}, "abc")
	s.expect(amqp091.Table{offsetKey: before.Add(time.Hour)}, "")
	s.expect(amqp091.Table{offsetKey: "1h"}, "abc")
}

func streamFilter(s *stream) {
	for _, value := range []string{"red", "green", "blue"} {
		s.append(amqp091.Table{valueKey: value}, value[:1])
	}
	s.append(nil, "-")
	s.expect(amqp091.Table{offsetKey: "first", filterKey: "end"}, "")
	s.expect(amqp091.Table{offsetKey: "first", filterKey: []any{"red", "blue", "end"}}, "rb")
	s.expect(amqp091.Table{offsetKey: 0, filterKey: []any{"green", "end"}, "x-stream-match-unfiltered": true}, "g-")
}

func streamHeaders(s *stream) {
	sent := amqp091.Table{
		"byte": int8(-3), "short": int16(-300), "n": int32(1), "long": int64(1 << 40), "float": float32(1.5),
		"double": 2.5, "yes": true, "void": nil, "text": "grüße", "when": time.Unix(1709208000, 0),
		offsetKey: "the publisher's",
	}
	if !strings.HasPrefix(s.conn.Properties["platform"].(string), "Erlang") { // RabbitMQ drops or changes these
		sent["list"], sent["table"] = []any{int32(1), "two"}, amqp091.Table{"deep": amqp091.Table{"deeper": "x"}}
		sent["bytes"], sent["decimal"] = []byte{0, 255}, amqp091.Decimal{Scale: 2, Value: 1234}
	}
	s.append(sent, "h")
	sent[offsetKey] = int64(0)
	if got := s.read(amqp091.Table{offsetKey: "first"})[0].Headers; !reflect.DeepEqual(got, sent) {
		s.t.Errorf("got %#v, want %#v", got, sent)
	}
}
