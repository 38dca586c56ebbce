package mgmt_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

// streamAddr returns the address of the listener that streamclient.Listen has added.
func (h *host) streamAddr() string { return h.node.Addrs()[1].String() }

// streamConnection returns the path of a connection in the vhost "/".
func streamConnection(name string) string {
	return "/api/stream/connections/%2F/" + url.PathEscape(name)
}

// TestStreamClientsInCluster checks that every node shows the clients of all nodes. Names and values are those of
// RabbitMQ 3.13.7 for the same clients, except for offsets, message_stats and the fields that are Warren's own.
func TestStreamClientsInCluster(t *testing.T) { bubble.Run(t, testStreamClientsInCluster) }

func testStreamClientsInCluster(t *testing.T) {
	all := three(t)
	hosts := all[:]
	names := streamclient.Fill(t, hosts[0].streamAddr(), hosts[1].streamAddr(), hosts[2].streamAddr())
	dial(t, hosts[0].amqp)
	const tracking = "/api/stream/%2F/log/tracking"
	const publishers = `[
		{"publisher_id": 0, "reference": "orders", "published": 20, "confirmed": 20, "errored": 0},
		{"publisher_id": 1, "reference": "", "published": 5, "confirmed": 5, "errored": 0}]`
	const publisherColumns = "?columns=publisher_id,reference,published,confirmed,errored"
	const consumerColumns = "active,activity_status,consumed,credits,offset,offset_lag"
	agree(t, hosts, map[string]string{
		"/api/stream/connections?sort=node&columns=user_provided_name,protocol,publishers,subscriptions": `[
			{"user_provided_name": "writer", "protocol": "stream", "publishers": 2, "subscriptions": 0},
			{"user_provided_name": "reader", "protocol": "stream", "publishers": 0, "subscriptions": 2},
			{"user_provided_name": "standby", "protocol": "stream", "publishers": 0, "subscriptions": 1}]`,
		"/api/stream/connections/%2F?sort=node&page=2&page_size=2&columns=node": `{"items": [{"node": "2@test"}],
			"page": 2, "page_size": 2, "page_count": 2, "item_count": 1, "filtered_count": 3, "total_count": 3}`,
		streamConnection(names[1]) + "?columns=node,channels":         `{"node": "1@test", "channels": 0}`,
		streamConnection(names[0]) + "/publishers" + publisherColumns: publishers,
		"/api/stream/publishers/%2F/log" + publisherColumns:           publishers,
		streamConnection(names[2]) + "/consumers?columns=properties,queue,connection_details.node": `[{
			"properties": {"name": "billing", "single-active-consumer": "true"},
			"queue": {"name": "log", "vhost": "/"}, "connection_details": {"node": "2@test"}}]`,
		"/api/stream/consumers?sort=subscription_id&columns=" + consumerColumns: `[
			{"active": true, "activity_status": "up", "consumed": 10, "credits": 0, "offset": 10, "offset_lag": 15},
			{"active": true, "activity_status": "single_active", "consumed": 25, "credits": 7, "offset": 25,
				"offset_lag": 0},
			{"active": false, "activity_status": "waiting", "consumed": 0, "credits": 10, "offset": 0,
				"offset_lag": 0}]`,
		tracking: `{"offsets": {"audit": 7}, "writers": {"orders": 20}}`,
		"/api/consumers?sort=consumer_tag&columns=consumer_tag,active,ack_required,channel_details.name": `[
			{"consumer_tag": "stream.subid-0", "active": true, "ack_required": false, "channel_details": {"name": ""}},
			{"consumer_tag": "stream.subid-1", "active": true, "ack_required": false, "channel_details": {"name": ""}},
			{"consumer_tag": "stream.subid-2", "active": false, "ack_required": false,
				"channel_details": {"name": ""}}]`,
		"/api/queues/%2F/log?columns=consumers,messages_unacknowledged,consumer_details.queue.name": `{
			"consumers": 3, "messages_unacknowledged": 0, "consumer_details": [
			{"queue": {"name": "log"}}, {"queue": {"name": "log"}}, {"queue": {"name": "log"}}]}`,
		"/api/queues?columns=message_stats.publish,message_stats.deliver,message_stats.deliver_no_ack": `[
			{"message_stats": {"publish": 25, "deliver": 0, "deliver_no_ack": 35}}]`,
		"/api/overview?columns=object_totals.consumers,message_stats.confirm,message_stats.deliver_get": `{
			"object_totals": {"consumers": 3}, "message_stats": {"confirm": 25, "deliver_get": 35}}`,
	})
	ch := dial(t, hosts[1].amqp)
	ch.Qos(1, 0, false)
	_, err := ch.Consume("log", "amqp", false, false, false, false, amqp.Table{"x-stream-group": "billing"})
	if err != nil {
		t.Fatal(err)
	}
	const billing = `"group": {"name": "billing", "partition_index": -1}}`
	agree(t, hosts, map[string]string{
		"/api/queues/%2F/log?columns=consumers": `{"consumers": 4}`,
		"/api/consumers?sort=group.joined_at&columns=consumer_tag,group.name,group.partition_index": `[
			{"consumer_tag": "stream.subid-0"}, {"consumer_tag": "stream.subid-1", ` + billing + `,
			{"consumer_tag": "stream.subid-2", ` + billing + `, {"consumer_tag": "amqp", ` + billing + `]`,
	})
	hosts[0].must(204, "DELETE", streamConnection(names[1]), "")
	agree(t, hosts, map[string]string{
		"/api/stream/connections?sort=node&columns=node": `[{"node": "0@test"}, {"node": "2@test"}]`,
		"/api/stream/consumers?columns=subscription_id":  `[{"subscription_id": 2}]`,
	})
}

// TestStreamClientRefusals checks rights and missing objects.
func TestStreamClientRefusals(t *testing.T) { bubble.Run(t, testStreamClientRefusals) }

func testStreamClientRefusals(t *testing.T) {
	h := start(t, streamclient.Listen)
	writer := streamConnection(streamclient.Fill(t, h.streamAddr())[0])
	h.must(201, "PUT", "/api/vhosts/other", "")
	h.must(201, "PUT", "/api/queues/%2F/classic", "{}")
	h.must(201, "PUT", "/api/users/man", `{"password": "man", "tags": "management"}`)
	h.must(201, "PUT", "/api/users/mon", `{"password": "mon", "tags": "monitoring"}`)
	h.must(201, "PUT", "/api/permissions/other/man", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	for _, tt := range []struct {
		user, method, path string
		status             int
		empty              bool
	}{
		{"man", "GET", "/api/stream/connections", 200, true},
		{"man", "GET", "/api/stream/connections/%2F", 401, false},
		{"man", "GET", "/api/stream/publishers/%2F", 200, true},
		{"man", "GET", "/api/stream/consumers", 200, true},
		{"man", "GET", "/api/stream/%2F/log/tracking", 401, false},
		{"man", "GET", writer, 401, false},
		{"man", "GET", writer + "/publishers", 401, false},
		{"man", "DELETE", writer, 401, false},
		{"mon", "GET", "/api/stream/connections/%2F", 200, false},
		{"mon", "GET", "/api/stream/consumers/other", 200, true},
		{"mon", "GET", "/api/stream/%2F/log/tracking", 200, false},
		{"mon", "GET", writer + "/publishers", 200, false},
		{"mon", "DELETE", writer, 401, false},
		{"guest", "GET", strings.Replace(writer, "%2F", "other", 1), 404, false},
		{"guest", "GET", streamConnection("none") + "/consumers", 404, false},
		{"guest", "GET", "/api/stream/publishers/%2F/classic", 200, true},
		{"guest", "GET", "/api/stream/publishers/%2F/none", 404, false},
		{"guest", "GET", "/api/stream/consumers/none", 404, false},
		{"guest", "GET", "/api/stream/%2F/none/tracking", 404, false},
		{"guest", "GET", "/api/stream/%2F/classic/tracking", 404, false}, // RabbitMQ: 503
	} {
		a := h.as(tt.user, tt.method, tt.path, "")
		if a.status != tt.status || strings.HasPrefix(a.body, "[]") != tt.empty {
			t.Errorf("%+v: %d %s", tt, a.status, a.body)
		}
	}
}

func TestEventsOfStreamClients(t *testing.T) { bubble.Run(t, testEventsOfStreamClients) }

func testEventsOfStreamClients(t *testing.T) {
	h := start(t, streamclient.Listen)
	ch := dial(t, h.amqp)
	h.must(201, "PUT", "/api/queues/%2F/events", "{}")
	h.must(201, "POST", "/api/bindings/%2F/e/amq.rabbitmq.event/q/events", `{"routing_key": "consumer.*"}`)
	events, err := ch.Consume("events", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	standby := streamclient.Fill(t, h.streamAddr())[2]
	h.must(204, "DELETE", streamConnection(standby), "")
	var got []string
	for e := range events {
		if e.Headers["consumer_tag"] == "stream.subid-2" && e.Headers["channel"] == standby {
			got = append(got, e.RoutingKey)
		}
		if e.RoutingKey == "consumer.deleted" {
			break
		}
	}
	if !slices.Equal(got, []string{"consumer.created", "consumer.deleted"}) {
		t.Errorf("events of the subscription: %q", got)
	}
}
