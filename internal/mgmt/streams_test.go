package mgmt_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// publishEach publishes n messages to a queue, each after the confirm of the one before.
func publishEach(t *testing.T, h *host, name string, n int) {
	t.Helper()
	ch := dial(t, h.amqp)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for range n {
		d, err := ch.PublishWithDeferredConfirm("", name, false, false, amqp.Publishing{Body: make([]byte, 100)})
		if err != nil || !d.Wait() {
			t.Fatalf("not confirmed: %v", err)
		}
	}
}

// holdFirst starts a consumer that gets the first messages of a stream, and does not acknowledge them.
func holdFirst(t *testing.T, h *host, name, tag string, prefetch int) *amqp.Channel {
	t.Helper()
	ch := dial(t, h.amqp)
	err := ch.Qos(prefetch, 0, false)
	got, failed := ch.Consume(name, tag, false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	if err := errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	for range prefetch {
		<-got
	}
	return ch
}

func TestStreamFields(t *testing.T) { bubble.Run(t, testStreamFields) }

func testStreamFields(t *testing.T) {
	h, begun := start(t, nil), time.Now().UnixMilli()
	const path = "/api/queues/%2F/s"
	h.must(201, "PUT", path,
		`{"durable": true, "arguments": {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 400}}`)
	agree(t, []*host{h}, map[string]string{
		path + "?columns=messages,segments,stream": `{"messages": 0, "segments": 1, "stream": {
			"first_offset": null, "last_offset": null, "next_offset": 0, "bytes": 0,
			"first_timestamp": null, "last_timestamp": null, "overtaken": 0, "skipped": 0}}`,
	})
	publishEach(t, h, "s", 10)
	ch := holdFirst(t, h, "s", "slow", 3)
	if err := ch.Ack(2, true); err != nil {
		t.Fatal(err)
	}
	agree(t, []*host{h}, map[string]string{
		"/api/queues?columns=type,state,messages,messages_ready,messages_unacknowledged,consumers": `[{"type": "stream",
			"state": "running", "messages": 10, "messages_ready": 10, "messages_unacknowledged": 0, "consumers": 1}]`,
		"/api/queues?columns=stream.first_offset,stream.last_offset,stream.next_offset": `[
			{"stream": {"first_offset": 0, "last_offset": 9, "next_offset": 10}}]`,
		path + "?columns=message_stats.publish,message_stats.deliver,message_stats.ack": `{
			"message_stats": {"publish": 10, "deliver": 5, "ack": 2}}`,
		path + "?columns=message_bytes,messages_ram,messages_persistent,consumer_capacity,exclusive_consumer_tag," +
			"head_message_timestamp,oldest_message_age,recoverable_slaves": `{}`,
		"/api/consumers?columns=active,activity_status,offset,offset_lag": `[
			{"active": false, "activity_status": "up", "offset": 5, "offset_lag": 5}]`,
		"/api/channels?sort=consumer_count&columns=messages_unacknowledged": `[
			{"messages_unacknowledged": 0}, {"messages_unacknowledged": 3}]`,
		"/api/overview?columns=queue_totals.messages_ready,object_totals.consumers": `{
			"queue_totals": {"messages_ready": 10}, "object_totals": {"consumers": 1}}`,
	})
	q := parse[struct {
		Segments int64
		Stream   map[string]int64
	}](t, h.must(200, "GET", path, "").body)
	bytes, first, last := q.Stream["bytes"], q.Stream["first_timestamp"], q.Stream["last_timestamp"]
	if bytes < 1000 || q.Segments != (bytes+399)/400 || first < begun || last < first {
		t.Errorf("ten messages of 100 bytes, published after %d: %+v", begun, q)
	}
	ch.Close()
	agree(t, []*host{h}, map[string]string{"/api/consumers": `[]`, path + "?columns=consumers": `{"consumers": 0}`})
}

// TestStreamInCluster checks that every node shows a stream with its consumers on all nodes, also after maintenance
// mode has moved its leader.
func TestStreamInCluster(t *testing.T) { bubble.Run(t, testStreamInCluster) }

func testStreamInCluster(t *testing.T) {
	all := three(t)
	hosts := all[:]
	const path = "/api/queues/%2F/s"
	hosts[0].must(201, "PUT", path, `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	hosts[1].must(201, "PUT", "/api/queues/%2F/one",
		`{"durable": true, "arguments": {"x-queue-type": "stream", "x-initial-cluster-size": 1}}`)
	publishEach(t, hosts[1], "s", 10)
	publishEach(t, hosts[1], "one", 2)
	for i, h := range []*host{hosts[1], hosts[2], hosts[2]} {
		holdFirst(t, h, "s", fmt.Sprint("c", i), i+1)
	}
	holdFirst(t, hosts[2], "one", "far", 1)
	publishEach(t, hosts[1], "s", 2) // the lag grows although the consumers get nothing
	consumers := map[string]string{
		"/api/consumers?sort=consumer_tag&columns=offset,offset_lag": `[{"offset": 1, "offset_lag": 11},
			{"offset": 2, "offset_lag": 10}, {"offset": 3, "offset_lag": 9}, {"offset": 1, "offset_lag": 1}]`,
		"/api/queues?columns=name,messages,consumers,readers,stream.next_offset": `[
			{"name": "one", "messages": 2, "consumers": 1, "readers": {"1@test": 0, "2@test": 1},
				"stream": {"next_offset": 2}},
			{"name": "s", "messages": 12, "consumers": 3, "readers": {"0@test": 0, "1@test": 1, "2@test": 2},
				"stream": {"next_offset": 12}}]`,
		"/api/overview?columns=queue_totals.messages,object_totals.consumers,message_stats.deliver": `{
			"queue_totals": {"messages": 14}, "object_totals": {"consumers": 4}, "message_stats": {"deliver": 7}}`,
	}
	agree(t, hosts, consumers)
	agree(t, hosts, map[string]string{
		"/api/queues/%2F/one?columns=members,consumer_details.offset_lag": `{
			"members": ["1@test"], "consumer_details": [{"offset_lag": 1}]}`,
		path + "?columns=leader,online,mirror_details,slave_nodes": `{
			"leader": "0@test", "online": ["0@test", "1@test", "2@test"], "mirror_details": [
			{"node": "1@test", "messages_behind": 0, "next_offset": 12},
			{"node": "2@test", "messages_behind": 0, "next_offset": 12}]}`,
		"/api/health/checks/node-is-quorum-critical": `{"status": "ok"}`,
	})
	hosts[0].must(204, "POST", "/api/warren/drain", "")
	agree(t, hosts, map[string]string{path + "?columns=leader": `{"leader": "2@test"}`})
	agree(t, hosts, consumers)
}
