package shovel_test

import (
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// lowOnes selects the messages 0, 1, 4 and 5 of putRanked. A message without a priority counts as 4.
const lowOnes = "JMSPriority < 2 OR tag IN ('a')"

// putRanked publishes the messages 0 to 5, with the given key.
func putRanked(s *linktest.Site, exchange, key string) {
	s.T.Helper()
	ch := s.Channel()
	for i, m := range []amqp.Publishing{
		{Priority: 1}, {Headers: amqp.Table{"tag": "a"}}, {}, {Priority: 2, Headers: amqp.Table{"tag": "b"}},
		{Priority: 1}, {Priority: 1},
	} {
		m.Body = fmt.Append(nil, i)
		s.Must(ch.Publish(exchange, key, false, false, m))
	}
}

func arrived(s *linktest.Site, queue string, want ...string) {
	s.T.Helper()
	if got := slices.Sorted(maps.Keys(s.Arrived(queue, len(want)))); !slices.Equal(got, want) {
		s.T.Errorf("%s: there came %v, want %v", queue, got, want)
	}
}

func runs(s *linktest.Site, name string) {
	s.T.Helper()
	wait.Until(s.T, "the shovel runs", func() bool { return status(s, name)["state"] == "running" })
}

// TestSelectFromQueue checks that the other messages stay in the source, however the selector is given.
func TestSelectFromQueue(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	for name, members := range map[string]object{
		"key":      {"src-selector": lowOnes},
		"argument": {"src-consumer-args": object{"x-selector": lowOnes}},
		"stream": {
			"src-selector": lowOnes, "src-queue-args": object{"x-queue-type": "stream"},
			"src-consumer-args": object{"x-stream-offset": "first"},
		},
	} {
		maps.Copy(members, object{"src-uri": s.URI, "src-queue": name, "dest-uri": s.URI, "dest-queue": name + " to"})
		if faults := s.Check("shovel", members); faults != "" {
			t.Errorf("%s: %s", name, faults)
		}
		shovel(s, name, members)
		runs(s, name)
		putRanked(s, "", name)
		arrived(s, name+" to", "0", "1", "4", "5")
		if name != "stream" {
			arrived(s, name, "2", "3")
		}
	}
}

func TestSelectFromExchange(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	selectFromExchange(s, s, "topic", "#")
	selectFromExchange(s, s, "x-consistent-hash", "1") // its bindings take no selectors
}

// selectFromExchange checks shovels of by from an exchange of from. The other messages do not arrive, do not stay, and
// do not count.
func selectFromExchange(by, from *linktest.Site, kind, key string) {
	by.T.Helper()
	h := new(hook)
	web := httptest.NewServer(h)
	defer web.Close()
	for _, tt := range []struct {
		name    string
		members object
	}{
		{"queue", object{"dest-uri": by.URI, "dest-queue": kind, "src-prefetch-count": 1}},
		{"three", object{"dest-uri": by.URI, "dest-queue": kind, "src-delete-after": 3}},
		{"web", object{"dest-uri": web.URL, "src-prefetch-count": 2}},
	} {
		name := kind + " " + tt.name
		from.Must(from.Channel().ExchangeDeclare(name, kind, false, false, false, false, nil))
		maps.Copy(tt.members, object{
			"src-uri": from.URI + from.Path(), "src-exchange": name, "src-exchange-key": key, "src-selector": lowOnes,
		})
		shovel(by, name, tt.members)
		runs(by, name)
		putRanked(from, name, "k")
		if tt.name == "three" {
			wait.Until(by.T, "the shovel is done", func() bool { return status(by, name) == nil })
			arrived(by, kind, "0", "1", "4")
			continue
		}
		wait.Until(by.T, "four are moved", func() bool { return fmt.Sprint(status(by, name)["forwarded"]) == "4" })
		if tt.name == "queue" {
			arrived(by, kind, "0", "1", "4", "5")
		} else if !h.has(4)() || fmt.Sprint(slices.Sorted(slices.Values(h.taken))) != "[0 1 4 5]" {
			by.T.Errorf("%s: there came %v", name, h.taken)
		}
		if got := status(by, name)["src_selector"]; got != lowOnes {
			by.T.Errorf("%s: the status has the selector %v", name, got)
		}
	}
}

// selectFromRabbitMQ checks selectors with a source that ignores them.
func selectFromRabbitMQ(warren, rabbit *linktest.Site) {
	warren.T.Helper()
	selectFromExchange(warren, rabbit, "topic", "#")
	rabbit.Queue("all")
	rabbit.Put("", "all", 0, 3)
	const why = "this broker knows no selectors"
	for name, members := range map[string]object{
		"key":      {"src-selector": "a = 1", "dest-uri": warren.URI, "dest-queue": "none"},
		"argument": {"src-consumer-args": object{"x-selector": "a = 1"}, "dest-uri": "http://" + warren.Addr},
	} {
		members["src-uri"], members["src-queue"] = rabbit.URI+rabbit.Path(), "all"
		shovel(warren, name, members)
		wait.Until(warren.T, "the status says why the shovel does not run", func() bool {
			reason, _ := status(warren, name)["reason"].(string)
			return strings.HasPrefix(reason, "source: "+why)
		})
		if name == "key" && !strings.Contains(warren.Check("shovel", members), why) {
			warren.T.Error("the check does not find the fault")
		}
	}
	if n := rabbit.Ready("all"); n != 3 {
		warren.T.Errorf("%d messages of 3 are left", n)
	}
}
