package stomp_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

// A reply address comes back to STOMP as it was sent, and is a queue's name or a path for all others.
func TestReplyAddresses(t *testing.T) { bubble.Run(t, testReplyAddresses) }

func testReplyAddresses(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	c := connect(t, n)
	c.ask("SUBSCRIBE", "", "destination:/queue/service", "id:s")
	for sent, stored := range map[string]string{
		"/queue/a": "a", "/amq/queue/a": "a", "/reply-queue/a": "a", "/own": "/own",
		"/topic/a.b": "/exchanges/amq.topic/a.b", "/exchange/amq.topic/a": "/exchanges/amq.topic/a",
	} {
		c.send("SEND", "", "destination:/queue/service", "reply-to:"+sent)
		equal(t, "reply-to", c.expect("MESSAGE").headers["reply-to"], sent)
		c.ask("SEND", "", "destination:/queue/stored", "reply-to:"+sent)
		_, got := call(t, n, "POST", "queues/%2F/stored/get",
			`{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
		equal(t, got, strings.Contains(got, `"reply_to":"`+stored+`"`), true)
	}
}

// A path at the default exchange is no way past the permissions of its exchange.
func TestReplyNeedsThePermissionsOfItsAddress(t *testing.T) {
	bubble.Run(t, testReplyNeedsThePermissionsOfItsAddress)
}

func testReplyNeedsThePermissionsOfItsAddress(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	api(t, n, "PUT", "users/service", `{"password":"p","tags":""}`)
	api(t, n, "PUT", "topic-permissions/%2F/service", `{"exchange":"amq.topic","write":"^open","read":""}`)
	watcher := connect(t, n)
	watcher.ask("SUBSCRIBE", "", "destination:/topic/#", "id:s")
	for _, tt := range []struct{ write, key, answer string }{
		{"^amq.default$", "open", "ERROR"}, {"^amq.topic$", "open", "ERROR"},
		{"^amq.(default|topic)$", "secret", "ERROR"}, {"^amq.(default|topic)$", "open.last", "RECEIPT"},
	} {
		api(t, n, "PUT", "permissions/%2F/service", `{"configure":"","write":"`+tt.write+`","read":""}`)
		c := connect(t, n, "login:service", "passcode:p")
		c.send("SEND", tt.key, "destination:/reply-queue//exchanges/amq.topic/"+tt.key, "receipt:r")
		c.expect(tt.answer)
	}
	equal(t, "the first message that has passed", watcher.expect("MESSAGE").body, "open.last")
}
