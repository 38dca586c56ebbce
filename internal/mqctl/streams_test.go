package mqctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// streamReader publishes five messages to a stream, and starts a consumer that holds the first two until the test ends.
func streamReader(t *testing.T, uri, name string) {
	t.Helper()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp.Dial(uri)
	must(err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(err)
	must(ch.Confirm(false), ch.Qos(2, 0, false))
	got, err := ch.Consume(name, "reader", false, false, false, false, nil)
	must(err)
	for range 5 {
		sent, err := ch.PublishWithDeferredConfirm("", name, false, false, amqp.Publishing{Body: []byte("hello")})
		must(err)
		sent.Wait()
	}
	<-got
	<-got
	_, err = ch.QueueDeclarePassive(name, true, false, false, false, nil) // the statistics include the last batch
	must(err)
}

func TestReplicaRows(t *testing.T) {
	for _, tt := range []struct{ name, stream, want string }{
		{"a replica is behind, and one is down", `{"leader": "a", "members": ["a", "b", "c"], "online": ["a", "b"],
			"leader_epoch": 3, "messages": 4, "segments": 1, "readers": {"a": 0, "b": 2}, "stream": {"next_offset": 10},
			"mirror_details": [{"node": "b", "next_offset": 8}, {"node": "c", "next_offset": 7}]}`,
			"[[writer a 3 9 9 6 0 1] [replica b 3 7 9 6 2 1] [down c <nil> <nil> <nil> <nil> <nil> <nil>]]"},
		{"there is no leader", `{"leader": "", "members": ["b"], "online": ["b"]}`,
			"[[replica b <nil> <nil> <nil> <nil> <nil> <nil>]]"},
	} {
		var q object
		if err := json.Unmarshal([]byte(tt.stream), &q); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(replicaRows(q)); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestRetainedSeconds(t *testing.T) {
	const day = 24 * 3600
	q := object{"stream": object{"first_timestamp": time.Now().UnixMilli() - 1000*day}}
	if got, _ := retainedSeconds(q).(int64); got/day != 1 {
		t.Errorf("a message of yesterday is %d seconds old", got)
	}
}
