package mgmt_test

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestQueuesSelected checks that sorting and filtering, which compute fields in a shorter way, use the same values as
// the list shows.
func TestQueuesSelected(t *testing.T) { bubble.Run(t, testQueuesSelected) }

func testQueuesSelected(t *testing.T) {
	h := start(t, nil)
	for name, messages := range map[string]int{"a": 2, "b": 1, "c": 0} {
		h.must(201, "PUT", "/api/queues/%2F/"+name, "{}")
		for range messages {
			h.must(200, "POST", "/api/exchanges/%2F/amq.default/publish",
				`{"routing_key":"`+name+`","payload":"x","payload_encoding":"string","properties":{}}`)
		}
		type queue struct{ Messages int }
		shown := func() queue { return parse[queue](t, h.must(200, "GET", "/api/queues/%2F/"+name, "").body) }
		for late := time.Now().Add(statsTime); shown().Messages != messages; {
			if time.Now().After(late) {
				t.Fatalf("%s does not have %d messages", name, messages)
			}
		}
	}
	h.must(201, "PUT", "/api/policies/%2F/few", `{"pattern":"b","definition":{"max-length":10}}`)
	for _, tt := range []struct{ query, want string }{
		{"", "a b c"},
		{"sort_reverse=true", "c b a"},
		{"sort=messages", "c b a"},
		{"page=1&page_size=1&sort=messages&sort_reverse=true", "a"},
		{"page=2&page_size=1&sort=messages&sort_reverse=true", "b"},
		{"sort=message_stats.publish", "c b a"},
		{"sort=message_stats.ack", "a b c"},
		{"sort=policy", "a c b"},
		{"page=1&has=message_stats.publish", "a b"},
		{"page=1&lacks=message_stats.publish", "c"},
		{"page=1&has=messages&lacks=policy", "a"},
		{"page=1&has=arguments", "a b c"}, // an object counts even if it is empty
	} {
		type queue struct{ Name string }
		body := h.must(200, "GET", "/api/queues?columns=name&"+tt.query, "").body
		var found []queue
		if strings.Contains(tt.query, "page=") {
			found = parse[struct{ Items []queue }](t, body).Items
		} else {
			found = parse[[]queue](t, body)
		}
		var names []string
		for _, q := range found {
			names = append(names, q.Name)
		}
		if got := strings.Join(names, " "); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.query, got, tt.want)
		}
	}
}

// TestConsumerStatus checks that the activity status and the timeout of consumers are the same as in RabbitMQ.
func TestConsumerStatus(t *testing.T) { bubble.Run(t, testConsumerStatus) }

func testConsumerStatus(t *testing.T) {
	h := start(t, nil)
	ch := dial(t, h.amqp)
	shared := amqp.Table{"x-consumer-timeout": 60000}
	single := amqp.Table{"x-single-active-consumer": true}
	for _, tt := range []struct {
		queue, tag, status string
		args               amqp.Table
		timeout            int
	}{
		{"shared", "any", "up", shared, 60000},
		{"single", "first", "single_active", single, 1800000},
		{"single", "second", "waiting", single, 1800000},
	} {
		_, err := ch.QueueDeclare(tt.queue, false, false, false, false, tt.args)
		if err == nil {
			_, err = ch.Consume(tt.queue, tt.tag, false, false, false, false, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		type consumer struct {
			Tag     string `json:"consumer_tag"`
			Status  string `json:"activity_status"`
			Timeout int    `json:"consumer_timeout"`
		}
		want := consumer{tt.tag, tt.status, tt.timeout}
		for late := time.Now().Add(statsTime); ; {
			found := parse[[]consumer](t, h.must(200, "GET", "/api/consumers/%2F?sort=consumer_tag", "").body)
			if found[len(found)-1] == want {
				break
			}
			if time.Now().After(late) {
				t.Fatalf("%v, want %v", found, want)
			}
		}
	}
}

// A list can be sorted by any member, also by an array of objects.
func TestSortByArray(t *testing.T) { bubble.Run(t, testSortByArray) }

func testSortByArray(t *testing.T) {
	h := start(t, nil)
	for _, member := range []string{"applications", "auth_mechanisms", "contexts", "exchange_types"} {
		h.must(200, "GET", "/api/nodes?sort="+member, "")
	}
}

// A member of the wrong type is refused, and not taken for an empty text.
func TestMemberOfWrongType(t *testing.T) { bubble.Run(t, testMemberOfWrongType) }

func testMemberOfWrongType(t *testing.T) {
	h := start(t, nil)
	h.must(400, "POST", "/api/warren/bad-blocks/discard", `{"id":1}`)
	h.must(400, "PUT", "/api/warren/copies/%2F/q", `{"node":1}`)
	h.must(400, "PUT", "/api/warren/log-level", `{"level":"debug","category":1}`)
	h.must(400, "PUT", "/api/warren/leaders/%2F/q", `{"node":1}`)
}
