package mqtt_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// askAs calls the management API as a user whose password is its name.
func askAs(t *testing.T, n *warrentest.Node, user, method, path string) (status int, body string) {
	t.Helper()
	r, err := http.NewRequest(method, n.ManagementURL()+"/api/"+path, nil)
	must(t, err)
	r.SetBasicAuth(user, user)
	r.Close = true
	response, err := bubble.HTTP(t).Do(r)
	must(t, err)
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// shows waits until a node has the given JSON for each path.
func shows(t *testing.T, n *warrentest.Node, answers map[string]string) {
	t.Helper()
	for path, text := range answers {
		wait.UntilNil(t, path, func() error {
			_, body := askAs(t, n, "guest", "GET", path)
			var got, want any
			must(t, json.Unmarshal([]byte(body), &got), json.Unmarshal([]byte(text), &want))
			if fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Errorf("got %s, want %s", body, text)
			}
			return nil
		})
	}
}

func TestConnectionHasNoChannel(t *testing.T) { bubble.Run(t, testConnectionHasNoChannel) }

func testConnectionHasNoChannel(t *testing.T) {
	needs.Protocols(t, needs.STOMP)
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	api(t, n, "PUT", "user-limits/guest/max-channels", `{"value": 0}`)
	o := persistent("d")
	o.Will, o.Properties = new(message("gone", "", 0)), mqttclient.AppendUserProperty(nil, []byte("k"), []byte("v"))
	connect(t, n, o).subscribe(1, "a")
	shows(t, n, map[string]string{
		"channels":          `[]`,
		"stomp/connections": `[]`,
		"overview?columns=object_totals.channels,object_totals.connections": `{
			"object_totals": {"channels": 0, "connections": 1}}`,
		"connections?columns=protocol,channels,client_properties": `[{"protocol": "MQTT 5-0", "channels": 0,
			"client_properties": {"client_id": "d", "user_property": {"k": "v"}}}]`,
		"mqtt/connections?columns=client_id,clean_sess,will_msg,prefetch,session_expiry_interval": `[
			{"client_id": "d", "clean_sess": false, "will_msg": true, "prefetch": 10,
				"session_expiry_interval": 3600}]`,
		"consumers?columns=consumer_tag,prefetch_count,channel_details.number,channel_details.name": `[
			{"consumer_tag": "mqtt", "prefetch_count": 10, "channel_details": {"number": 0, "name": ""}}]`,
	})
}

// Each node shows and deletes the sessions of the whole cluster.
func TestSessionsForOperators(t *testing.T) { bubble.Run(t, testSessionsForOperators) }

func testSessionsForOperators(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
	n := b.Node(0)
	away := connect(t, b.Node(1), persistent("a/way"))
	away.subscribe(2|mqttclient.NoLocal, "x.y/+")
	away.subscribe(0, "x.y/#", "$share/g/jobs")
	away.leave()
	clean, here := connect(t, b.Node(2), options{ClientID: "clean"}), connect(t, b.Node(2), persistent("here"))
	clean.subscribe(0, "z")
	here.subscribe(1, "$share/h/jobs")
	clean.publish(message("x.y/1", "", 1))
	const awayPath = "mqtt/sessions/%2F/a%2Fway"
	for i := range 3 {
		shows(t, b.Node(i), map[string]string{
			"mqtt/sessions?columns=name,connected,persistent,expiry_interval,messages,subscription_count": `[
				{"name": "a/way", "connected": false, "persistent": true, "expiry_interval": 3600, "messages": 2,
					"subscription_count": 2},
				{"name": "clean", "connected": true, "persistent": false, "expiry_interval": 0, "messages": 0,
					"subscription_count": 1},
				{"name": "here", "connected": true, "persistent": true, "expiry_interval": 3600, "messages": 0,
					"subscription_count": 0}]`,
			"mqtt/sessions/%2F?page=2&page_size=1&has=connected&columns=name,connection_details.user": `{
				"filtered_count": 2, "item_count": 1, "page": 2, "page_count": 2, "page_size": 1, "total_count": 3,
				"items": [{"name": "here", "connection_details": {"user": "guest"}}]}`,
			"mqtt/sessions?sort=messages&columns=name": `[{"name": "clean"}, {"name": "here"}, {"name": "a/way"}]`,
			awayPath + "?columns=shared_subscriptions,subscriptions.filter,subscriptions.qos,subscriptions.no_local": `{
				"shared_subscriptions": ["$share/g/jobs"], "subscriptions": [
					{"filter": "x.y/#", "qos": 0, "no_local": false},
					{"filter": "x.y/+", "qos": 2, "no_local": true}]}`,
			"mqtt/sessions/%2F/here?columns=shared_subscriptions": `{"shared_subscriptions": ["$share/h/jobs"]}`,
			"mqtt/share-groups?columns=name,filter,consumers": `[
				{"name": "g", "filter": "jobs", "consumers": 0}, {"name": "h", "filter": "jobs", "consumers": 1}]`,
		})
	}

	for _, user := range []string{"outsider", "half"} {
		api(t, n, "PUT", "users/"+user, fmt.Sprintf(`{"password": %q, "tags": "management"}`, user))
	}
	api(t, n, "PUT", "permissions/%2F/half", `{"configure": "qos0$", "write": ".*", "read": ".*"}`)
	for request, want := range map[string]string{
		"outsider GET mqtt/sessions": "200 []", "outsider GET mqtt/share-groups": "200 []",
		"outsider GET mqtt/connections": "200 []", "outsider GET " + awayPath: "401",
		"outsider DELETE " + awayPath: "401", "half DELETE " + awayPath: "401", "half GET " + awayPath: "200",
		"guest POST warren/mqtt/sessions": "404", "guest DELETE mqtt/sessions/%2F/none": "404",
		"guest GET mqtt/sessions/%2F/" + url.PathEscape("$share/g/jobs"): "404",
	} {
		words := strings.Fields(request)
		status, body := askAs(t, n, words[0], words[1], words[2])
		if got := fmt.Sprint(status, " ", body); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", request, got, want)
		}
	}
	equal(t, "a refused deletion leaves the queues", hasQueue(t, n, "a/wayqos0"), true)

	for _, id := range []string{"a%2Fway", "clean", "here"} {
		api(t, n, "DELETE", "mqtt/sessions/%2F/"+id, "")
	}
	clean.ended(mqttclient.AdministrativeAction)
	here.ended(mqttclient.AdministrativeAction)
	shows(t, n, map[string]string{"queues?columns=name": `[]`})
}

// An import or a migration may give a binding other arguments than SUBSCRIBE would.
func TestForeignArgumentsOfBindings(t *testing.T) { bubble.Run(t, testForeignArgumentsOfBindings) }

func testForeignArgumentsOfBindings(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	connect(t, n, persistent("d")).leave()
	ch := channel(t, n)
	for _, key := range []string{"a.*", "b.*"} {
		for _, args := range []amqp.Table{{"x-binding-key": key}, {"x-mqtt-subscription-id": int64(7)}} {
			must(t, ch.QueueBind("mqtt-subscription-dqos1", key, "amq.topic", false, args))
		}
	}
	d := connect(t, n, persistent("d"))
	must(t, d.Unsubscribe("a/+"))
	equal(t, "the UNSUBACK", d.expect(mqttclient.TypeUnsuback).Code(), mqttclient.Success)
	d.subscribe(1, "b/+")
	shows(t, n, map[string]string{
		"exchanges/%2F/amq.topic/bindings/source?columns=routing_key,arguments": `[
			{"routing_key": "b.*", "arguments": {}}]`,
	})
	d.publish(message("b/c", "", 1))
	equal(t, "the identifiers", len(d.receive().Properties), 0)
}

func TestQuorumSessions(t *testing.T) { bubble.Run(t, testQuorumSessions) }

func testQuorumSessions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.durable_queue_type = quorum")).Node(0)
	d := connect(t, n, persistent("d"))
	d.subscribe(1, "a", "$share/g/b")
	d.subscribe(0, "c")
	d.leave()
	shows(t, n, map[string]string{
		"queues?columns=type": `[{"type": "classic"}, {"type": "classic"}, {"type": "quorum"}]`,
	})
	connect(t, n, options{}).publish(message("a", "kept", 1))
	d = connect(t, n, options{ClientID: "d", Resume: true, Expiry: 60})
	d.gets("a=kept 1")
	shows(t, n, map[string]string{"mqtt/sessions?columns=expiry_interval": `[{"expiry_interval": 60}]`})
}
