package rocketmq_test

import (
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/warrentest"
)

func TestSignatures(t *testing.T) { bubble.Run(t, testSignatures) }

func testSignatures(t *testing.T) {
	n := start(t, 1, "rocketmq.default_user = none").Node(0)
	c := dialAs(t, n, "ann", ".*")
	dialAs(t, n, "bob", ".*")
	c.store("t", "signed")

	send := rmq.Send("t", 0, "refused", nil)
	tampered := send.Signed("ann", "secret")
	tampered.Body = []byte("changed")
	c.Key = ""
	for _, first := range []bool{true, false} {
		for _, r := range []rmq.Command{
			send, send.With("AccessKey", ""), send.Signed("ann", "wrong"), send.Signed("nobody", "secret"), tampered,
			send.Signed("ann", "secret").With("e", 1), rmq.Route("t"),
		} {
			if first {
				dial(t, n).expect(r, 16, "")
			} else {
				c.expect(r, 16, "signature")
			}
		}
	}
	c.expect(send.Signed("bob", "secret"), 16, "connection's user")
	dial(t, n).do(rmq.Route("TBW102"))

	c.Key = "ann"
	equal(t, "the messages", len(c.read("g", "t")), 1)
}

// After a reconnect a producer begins with a send. Only real sockets have the limits before the login.
func TestLargeFirstRequest(t *testing.T) {
	n := warrentest.Start(t, warrentest.Settings("rocketmq.default_user = none")).Node(0)
	large := rmq.Send("t", 0, strings.Repeat("m", 4<<20), nil)
	dialAs(t, n, "ann", ".*").do(large)
	for _, refused := range []rmq.Command{large, large.Signed("nobody", "secret")} {
		stranger := dial(t, n)
		stranger.Write(refused.Frame()[:1000]) // its body is not awaited
		equal(t, "a large request without a key", stranger.answer(0).Code, 16)
		stranger.closed()
	}
}

func TestReplacingAKey(t *testing.T) { bubble.Run(t, testReplacingAKey) }

func testReplacingAKey(t *testing.T) {
	n := start(t, 1).Node(0)
	c, late := dialAs(t, n, "ann", ".*"), dial(t, n)
	late.Key, late.Secret = c.Key, c.Secret
	c.store("t", "with the old key")
	late.Ask(rmq.Pull("g", "t", 0, 1, time.Minute))
	late.do(rmq.Route("t"))

	api(t, n, "POST", "warren/access-keys", `{"user": "ann", "vhost": "/", "id": "new", "secret": "other"}`)
	c.Key, c.Secret = "new", "other"
	c.do(rmq.Route("t"))
	api(t, n, "DELETE", "warren/access-keys/ann", "")
	c.store("t", "with the new key")
	if got, err := late.Await(func(got rmq.Command) bool { return len(got.Body) > 0 }); err == nil {
		t.Fatalf("a pull with the deleted key has got %q", got.Body)
	}
}

func TestKeyChoosesVHost(t *testing.T) { bubble.Run(t, testKeyChoosesVHost) }

func testKeyChoosesVHost(t *testing.T) {
	n := start(t, 1).Node(0)
	c, other := dialAs(t, n, "ann", ".*"), dial(t, n)
	c.store("t", "of the default vhost")
	m := c.next("g", "t", 0)
	api(t, n, "PUT", "vhosts/other", "{}")
	api(t, n, "PUT", "permissions/other/ann", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	api(t, n, "POST", "warren/access-keys", `{"user": "ann", "vhost": "other", "id": "other", "secret": "secret"}`)
	other.Key, other.Secret = "other", "secret"
	other.expect(rmq.Route("t"), 17, "vhost 'other'")
	other.unanswered("the offset of another vhost", rmq.SendBack("g", m, -1))
	other.expect(rmq.Route("%DLQ%g"), 17, "")
	other.Key = "ann"
	other.expect(rmq.Route("t"), 16, "vhost")
}

func TestPermissions(t *testing.T) { bubble.Run(t, testPermissions) }

func testPermissions(t *testing.T) {
	n := start(t, 1).Node(0)
	admin, c := dial(t, n), dialAs(t, n, "ann", "^(%RETRY%|%DLQ%)?own")
	admin.do(rmq.Send("secret", 0, "m", rmq.Fields{"TAGS": "x"}))
	admin.do(rmq.SendBack("theirs", admin.next("theirs", "secret", 0), 1))
	admin.do(rmq.Join("them", "theirs"))
	c.store("own", "m")
	for _, r := range []rmq.Command{
		rmq.Route("secret"), rmq.Route("missing"), rmq.CreateTopic("missing", 1), rmq.CreateTopic("secret", 4),
		rmq.Send("secret", 0, "m", nil), rmq.Send("secret", 9, "m", nil), rmq.Send("missing", 0, "m", nil),
		rmq.Send("secret", 0, "m", rmq.Fields{"DELAY": "1"}), rmq.Prepare("secret", 0, "m", "p", "id"),
		rmq.Send("%RETRY%theirs", 0, "m", nil), rmq.Send("%DLQ%theirs", 0, "m", nil),
		rmq.Pull("own", "secret", 0, 0, 0), rmq.Pull("own", "%RETRY%theirs", 0, 0, 0),
		rmq.Pull("theirs", "own", 0, 0, 0),
		rmq.QueryOffset("own", "secret", 0), rmq.QueryOffset("theirs", "own", 0),
		rmq.Commit("own", "secret", 0, 1), rmq.Commit("theirs", "own", 0, 1),
		{Code: 30, Fields: rmq.Fields{"topic": "secret", "queueId": "0"}},
		rmq.Join("a", "theirs"), rmq.Leave("them", "theirs"), rmq.ListMembers("theirs"),
		rmq.Lock("a", "theirs", "own", 0), rmq.Unlock("them", "theirs", "own", 0),
		rmq.Reply(rmq.Message{Properties: rmq.Fields{"REPLY_TO_CLIENT": "secret-0"}}, "m"),
	} {
		c.expect(r, 16, "")
	}
	equal(t, "the lock of a hidden queue", c.do(rmq.Lock("a", "own", "secret", 0)).Locked(), false)

	c.unanswered("the offset of a hidden message", rmq.SendBack("own", admin.next("g", "secret", 0), -1))
	c.unanswered("a message for another group", rmq.SendBack("theirs", c.next("own", "own", 0), -1))
	c.expect(rmq.Route("%DLQ%own"), 17, "")
	admin.expect(rmq.Route("%DLQ%theirs"), 17, "")

	// A member must not make the others skip the messages of a topic that it may not read.
	dial(t, n).do(rmq.Join("b", "own", rmq.Subscription{Topic: "secret", Expression: "x", Version: 1}))
	c.do(rmq.Join("a", "own", rmq.Subscription{Topic: "secret", Expression: "y", Version: 2}))
	equal(t, "another member's messages", admin.drain(rmq.Pull("own", "secret", 0, 0, 0).With("sysFlag", 0)), list("m"))

	waiting := c.Ask(rmq.Pull("own", "own", 0, 1, time.Minute))
	c.do(rmq.Route("own"))
	grant(t, n, "ann", "", "", "^own$")
	admin.store("own", "after the revocation")
	equal(t, "a pull that has waited", c.answer(waiting).Code, 16)
}

// The C++ client does not show why it is refused, so operators have to see that.
func TestMissingKeyIsListed(t *testing.T) { bubble.Run(t, testMissingKeyIsListed) }

func testMissingKeyIsListed(t *testing.T) {
	n := start(t, 1, "rocketmq.default_user = none").Node(0)
	dial(t, n).expect(rmq.Send("t", 0, "m", nil), 16, "no signature")
	if listed := api(t, n, "GET", "disconnects", ""); !strings.Contains(listed, "no signature") {
		t.Errorf("the list of refused clients is %s", listed)
	}
}
