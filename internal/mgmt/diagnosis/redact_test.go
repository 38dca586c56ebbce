package diagnosis_test

import (
	"encoding/json"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// user adds a user who has the same pattern for all permissions in the vhost /, or no permissions for "".
func (s *site) user(name, tag, pattern string) *client.Client {
	s.t.Helper()
	s.put("/users/"+name, object{"password": name, "tags": tag})
	if pattern != "" {
		s.put("/permissions/%2F/"+name, object{"configure": pattern, "write": pattern, "read": pattern})
	}
	api, err := s.login(name)
	s.must(err)
	return api
}

// shows waits for a response that has all the parts. A part after ! must not be in any response.
func (s *site) shows(api *client.Client, path string, parts ...string) {
	s.t.Helper()
	s.showsWhile(func() {}, api, path, parts...)
}

// showsWhile is like shows, and calls meanwhile before each request.
func (s *site) showsWhile(meanwhile func(), api *client.Client, path string, parts ...string) {
	s.t.Helper()
	wait.Until(s.t, path+" shows "+strings.Join(parts, ", "), func() bool {
		meanwhile()
		var body json.RawMessage
		s.must(api.Get(s.t.Context(), path, &body))
		complete := true
		for _, part := range parts {
			text, secret := strings.CutPrefix(part, "!")
			has := strings.Contains(string(body), text)
			if has && secret {
				s.t.Fatalf("%s shows %s: %s", path, text, body)
			}
			complete = complete && (has || secret)
		}
		return complete
	})
}

func TestClientsOfOtherUsers(t *testing.T) { bubble.Run(t, testClientsOfOtherUsers) }

func testClientsOfOtherUsers(t *testing.T) {
	s := start(t)
	stranger, monitor := s.user("stranger", "management", "^$"), s.user("monitor", "monitoring", "^$")
	outsider := s.user("outsider", "monitoring", "")
	s.queue("orders", object{"x-message-group": "customer"})
	s.publish("", "orders", 2, amqp.Publishing{Headers: amqp.Table{"customer": "c42"}})
	s.consume("orders", 10, nil)
	s.queue("polled", nil)
	s.fill("polled", 1)
	ch := s.channel()
	_, _, err := ch.Get("polled", false)
	s.must(err)
	s.must(ch.QueueBind("polled", "order.paid", "amq.topic", false, nil))
	s.queue("log", stream)
	s.fill("log", 500)
	_, deliveries := s.consume("log", 1, fromFirst)
	hidden := []string{"!billing", "!guest", "!127.0.0.1"}
	s.showsWhile(slowly(s, "log", deliveries), stranger, "/doctor", append(hidden, "!worker", "stream_lag")...)
	s.shows(stranger, "/doctor", append(hidden, "!worker", "!c42", "held_key", "basic.get", "another user")...)
	s.shows(stranger, "/doctor", `"partial":true`)
	s.shows(stranger, "/stream/lag", append(hidden, `"consumer"`)...)
	s.shows(stranger, "/queues/%2F/orders", "worker", "!billing")
	s.shows(monitor, "/doctor", "billing", "worker", "close_connection", "!c42", "!partial")
	s.shows(monitor, "/stream/lag", "billing", "guest")

	drop := func() { s.must(ch.Publish("amq.topic", "orders.paid", false, false, amqp.Publishing{})) }
	s.finds("unroutable", drop, "orders.paid")
	s.showsWhile(drop, stranger, "/doctor", append(hidden, "!orders.paid", "order.paid")...)
	s.showsWhile(drop, monitor, "/doctor", "!orders.paid", "such a message")
	s.showsWhile(drop, outsider, "/doctor", "unroutable", "!orders.paid", "!order.paid")

	// A user sees its own clients without the tag monitoring.
	s.put("/users/guest", object{"password": "guest", "tags": "management"})
	s.showsWhile(drop, s.api, "/doctor", "billing", "worker", "orders.paid", "partial")
	s.shows(s.api, "/queues/%2F/orders", "billing")
}

func TestLinksHidePasswords(t *testing.T) { bubble.Run(t, testLinksHidePasswords) }

func testLinksHidePasswords(t *testing.T) {
	s := start(t)
	addr := s.node.Addrs()[0].String()
	s.put("/users/ann", object{"password": "s3cret", "tags": ""})
	s.put("/policies/%2F/federate", object{
		"pattern": "^amq.topic$", "definition": object{"federation-upstream-set": "all"},
	})
	uris := map[string]string{
		"login": "amqp://nobody:s3cret@" + addr, "vhost": "amqp://ann:s3cret@" + addr,
		"port": "amqp://ann:s3cret%2F@127.0.0.1:1", "tls": "amqps://ann:s3cret@" + addr + "?password=s3cret",
	}
	for name, uri := range uris {
		s.put("/parameters/federation-upstream/%2F/"+name, object{"value": object{"uri": uri}})
		s.put("/parameters/shovel/%2F/"+name, object{"value": object{
			"src-uri": uri, "src-queue": "a", "dest-uri": uri, "dest-queue": "b",
		}})
	}
	for name, remedy := range map[string]string{
		"login": "Correct the user", "vhost": "Check the vhost", "port": "other broker runs", "tls": "The error is",
	} {
		s.finds("link_down", nil, "Shovel '"+name+"'", remedy)
		s.finds("link_down", nil, "upstream '"+name+"'", remedy)
	}
	s.shows(s.api, "/doctor", "link_down", "!s3cret")
	s.shows(s.user("outsider", "monitoring", ""), "/doctor", "!link_down", `"partial":true`)
}
