package mgmt_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/sessionclient"
)

// TestSessionsInCluster checks that every node describes a client of AMQP 1.0. The names are those of RabbitMQ 4.2.5,
// except for kind and unsettled_deliveries.
func TestSessionsInCluster(t *testing.T) { bubble.Run(t, testSessionsInCluster) }

func testSessionsInCluster(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	all := three(t)
	hosts, h := all[:], all[0]
	h.must(201, "PUT", "/api/users/man", `{"password": "man", "tags": "management"}`)
	sessionclient.Fill(t, all[1].node.Addrs()[0].String())
	name := parse[[]struct{ Name string }](t, h.must(200, "GET", "/api/connections", "").body)[0].Name
	connection := "/api/connections/" + url.PathEscape(name)
	const columns = "channel_number,handle_max,next_incoming_id,next_outgoing_id,outgoing_unsettled_deliveries," +
		"incoming_links,outgoing_links"
	const sessions = `[{"channel_number": 0, "handle_max": 1023, "next_incoming_id": 5, "next_outgoing_id": 3,
		"outgoing_unsettled_deliveries": 3, "incoming_links": [
			{"handle": 0, "link_name": "sender", "snd_settle_mode": "mixed", "target_address": "/queue/q",
				"max_message_size": 134217728, "delivery_count": 5, "credit": 2043, "unconfirmed_messages": 0,
				"kind": "queue"},
			{"handle": 1, "link_name": "anonymous", "snd_settle_mode": "mixed", "target_address": null,
				"max_message_size": 134217728, "delivery_count": 0, "credit": 2048, "unconfirmed_messages": 0,
				"kind": "anonymous"}],
		"outgoing_links": [
			{"handle": 2, "link_name": "receiver", "source_address": "/queues/q", "queue_name": "q",
				"send_settled": false, "max_message_size": "unlimited", "delivery_count": 3, "credit": 0,
				"filter": [{"name": "sql-filter", "descriptor": 288, "value": "p.subject = 'invoice'"}],
				"kind": "queue", "unsettled_deliveries": 3}]}]`
	agree(t, hosts, map[string]string{
		connection + "?columns=container_id,protocol": `{"container_id": "billing", "protocol": "AMQP 1-0"}`,
		connection + "/sessions?columns=" + columns:   sessions,
		"/api/warren/sessions?columns=node,user":      `[{"node": "1@test", "user": "guest"}]`,
		"/api/consumers?columns=consumer_tag,credit,prefetch_count,messages_unacknowledged": `[
			{"consumer_tag": "receiver", "credit": 0, "prefetch_count": 0, "messages_unacknowledged": 3}]`,
	})
	h.must(404, "GET", "/api/connections/none/sessions", "")
	own := h.as("man", "GET", "/api/warren/sessions", "")
	if a := h.as("man", "GET", connection+"/sessions", ""); a.status != 401 || !strings.HasPrefix(own.body, "[]") {
		t.Errorf("another user gets %d %s, and the list %s", a.status, a.body, own.body)
	}
}

// A message shows its sections. A move keeps them, and an edit drops them.
func TestSectionsOfMessages(t *testing.T) { bubble.Run(t, testSectionsOfMessages) }

func testSectionsOfMessages(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	h := start(t, nil)
	sessionclient.Fill(t, h.node.Addrs()[0].String())
	const sections = `"amqp10":{"properties":{"message_id":"01000000-0000-0000-0000-000000000000","to":"/queues/q",` +
		`"subject":"invoice"},"footer":{"sum":"base64:/w=="}}`
	for to, edit := range map[string]string{
		"kept": "", "edited": `, "properties": {"type": "new"}, "payload": "new", "payload_encoding": "string"`,
	} {
		h.must(201, "PUT", "/api/queues/%2F/"+to, "{}")
		page := h.must(200, "GET", "/api/queues/%2F/q/messages", "").body
		id := parse[struct{ Messages []struct{ ID string } }](t, page).Messages[0].ID
		h.must(200, "POST", "/api/queues/%2F/q/move",
			`{"messages": ["`+id+`"], "forget_deaths": true, "to": {"queue": "`+to+`"}`+edit+`}`)
		got := h.must(200, "POST", "/api/queues/%2F/"+to+"/get",
			`{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}`).body
		if !strings.Contains(got, `"payload"`) || strings.Contains(got, "amqp10") != (edit == "") ||
			edit == "" && !strings.Contains(got, sections) {
			t.Errorf("%s: %s", to, got)
		}
	}
}
