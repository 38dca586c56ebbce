package kafka_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

func TestPermissionsForTopics(t *testing.T) { bubble.Run(t, testPermissionsForTopics) }

func testPermissionsForTopics(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	p, fresh := admin.create("t", 1), topic{name: "fresh"}
	users := map[string]*client{}
	for _, rights := range []string{"none", "c", "w", "r", "cwr"} {
		pattern := func(right string) string { return map[bool]string{true: ".*"}[strings.Contains(rights, right)] }
		permit(t, n, rights, pattern("c"), pattern("w"), pattern("r"))
		users[rights] = dial(t, n).as(rights, rights)
	}
	dryRun := p.alter(opSet, "retention.ms", "-1")
	dryRun.ValidateOnly = true
	copied := recordbatch.Begin(nil, 0)
	withOffsets := admin.create("copy", 1).produceBatch(copied.EndCopy(9, 0))
	for _, tt := range []struct {
		req     func(user string) kmsg.Request
		allowed string // besides cwr
	}{
		{always(p.produce("x")), "w"},
		{always(in(13, p.produce("x"))), "w"},
		{always(withOffsets), ""},
		{always(p.fetch(0)), "r"},
		{always(in(13, p.fetch(0))), "r"},
		{always(p.listOffsets(latest)), "r"},
		{func(user string) kmsg.Request { return outside(user).commit(p, 1, "") }, "r"},
		{func(user string) kmsg.Request { return p.fetchOffset(user) }, "r"},
		{always(p.metadata(false)), "c w r"},
		{always(p.describe()), "c w r"},
		{always(dryRun), "c"},
		{always(p.alter(opSet, "retention.ms", "-1")), "c"},
		{always(p.replaceSettings("retention.ms", "-1")), "c"},
		{always(p.deleteRecords(0)), "c"},
		{always(p.grow(2)), ""},
		{always(fresh.create(1)), ""},
		{always(topic{name: "on-demand"}.metadata(true)), ""},
	} {
		for _, user := range []string{"none", "c", "w", "r", "cwr"} {
			want := kerr.TopicAuthorizationFailed
			if user == "cwr" || strings.Contains(tt.allowed, user) {
				want = nil
			}
			if req := tt.req(user); errorOf(users[user].ask(req)) != want {
				t.Errorf("%T of user %s: want %v", req, user, want)
			}
		}
	}
	for _, user := range []string{"none", "w", "r"} {
		users[user].expect(fresh.delete(), kerr.TopicAuthorizationFailed)
	}
	users["cwr"].expect(fresh.delete(), nil)

	// A user without permissions cannot tell which topics exist.
	equal(t, "the topics", users["none"].topics(), "")
	for _, req := range []kmsg.Request{fresh.metadata(false), fresh.fetch(0), fresh.describe(), p.create(1)} {
		users["none"].expect(req, kerr.TopicAuthorizationFailed)
	}
}

func always(req kmsg.Request) func(string) kmsg.Request {
	return func(string) kmsg.Request { return req }
}

func TestRevocationDuringAFetch(t *testing.T) { bubble.Run(t, testRevocationDuringAFetch) }

func testRevocationDuringAFetch(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	p := admin.create("t", 1)
	permit(t, n, "ann", "", ".*", ".*")
	c, fetch := dial(t, n).as("ann", "ann"), p.awaitRecords(0)
	c.send(fetch)
	await(t, n, "queues/%2F/t-0", `"consumers":1`)
	permit(t, n, "ann", "", ".*", "")
	admin.store(p, "secret")
	resp := c.receive(fetch)
	equal(t, "the error", errorOf(resp), kerr.TopicAuthorizationFailed)
	equal(t, "the records", valuesOf(t, fetched(resp).RecordBatches), "")

	c.store(p, "allowed")
	permit(t, n, "ann", "", "", "")
	c.expect(p.produce("forbidden"), kerr.TopicAuthorizationFailed)
}

// Another user's group needs a permission for its name.
func TestPermissionsForGroups(t *testing.T) { bubble.Run(t, testPermissionsForGroups) }

func testPermissionsForGroups(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	p, secret := admin.create("t", 1), admin.create("secret", 1)
	permit(t, n, "ann", "", "", "^(t|secret)-0$")
	permit(t, n, "bob", "", "", "^t-0$")
	ann, bob := dial(t, n).as("ann", "ann"), dial(t, n).as("bob", "bob")
	m := ann.lead("g")
	ann.expect(m.commit(p, 1, ""), nil)
	ann.expect(m.commit(secret, 1, ""), nil)
	for _, req := range []kmsg.Request{
		outside("g").join(), m.join(), m.sync(), m.heartbeat(), m.leave(), m.commit(p, 9, ""), p.fetchOffset("g"),
		in(1, p.fetchOffset("g")), in(10, p.fetchOffset("g")), p.deleteOffset("g"), describeGroup("g"),
		deleteGroup("g"),
	} {
		bob.expect(req, kerr.GroupAuthorizationFailed)
	}
	equal(t, "the groups of each user", []string{ann.groups(), bob.groups(), admin.groups()}, []string{"g", "", "g"})
	ann.expect(m.leave(), nil)

	permit(t, n, "bob", "", "", "^(t-0|g)$")
	equal(t, "the groups with the permission", bob.groups(), "g")
	equal(t, "the offset", bob.committed("g", p), 1)
	all := call[*kmsg.OffsetFetchResponse](bob, &kmsg.OffsetFetchRequest{Version: 7, Group: "g"})
	equal(t, "the topics with offsets", len(all.Topics), 1)
	bob.expect(secret.deleteOffset("g"), kerr.TopicAuthorizationFailed)
	bob.expect(deleteGroup("g"), kerr.GroupAuthorizationFailed)
	equal(t, "the other offset", ann.committed("g", secret), 1)
	ann.expect(deleteGroup("g"), nil)
}

// Eve takes the names of two groups before their real user does.
func TestCreatorOfAGroupCannotHarmItsLaterUsers(t *testing.T) {
	bubble.Run(t, testCreatorOfAGroupCannotHarmItsLaterUsers)
}

func testCreatorOfAGroupCannotHarmItsLaterUsers(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	p, secret := admin.create("t", 1), admin.create("secret", 1)
	permit(t, n, "ann", "", "", "^(secret-0|joined|committed)$")
	permit(t, n, "eve", "", "", "^t-0$")
	ann, eve := dial(t, n).as("ann", "ann"), dial(t, n).as("eve", "eve")
	eve.expect(outside("joined").commit(p, 1, ""), nil)
	eve.expect(outside("committed").commit(p, 1, ""), nil)
	ann.expect(ann.lead("joined").commit(secret, 2, ""), nil)
	ann.expect(outside("committed").commit(secret, 2, ""), nil)

	n.Restart()
	eve = dial(t, n).as("eve", "eve")
	for _, req := range []kmsg.Request{
		outside("joined").join(), describeGroup("joined"), deleteGroup("joined"), deleteGroup("committed"),
	} {
		eve.expect(req, kerr.GroupAuthorizationFailed)
	}
	equal(t, "the groups of the creator", eve.groups(), "committed")

	api(t, n, "PUT", "users/eve", `{"password": "eve", "tags": "management"}`)
	for _, tt := range []struct {
		method, group string
		want          int
	}{
		{"GET", "committed", http.StatusOK},
		{"GET", "joined", http.StatusUnauthorized},
		{"DELETE", "joined", http.StatusUnauthorized},
		{"DELETE", "committed", http.StatusUnauthorized},
	} {
		r, err := http.NewRequest(tt.method, n.ManagementURL()+"/api/kafka/groups/%2F/"+tt.group, nil)
		must(t, err)
		r.SetBasicAuth("eve", "eve")
		r.Close = true
		response, err := bubble.HTTP(t).Do(r)
		must(t, err)
		response.Body.Close()
		if response.StatusCode != tt.want {
			t.Errorf("%s of the group %s: status %d, want %d", tt.method, tt.group, response.StatusCode, tt.want)
		}
	}
}

// Eve has the usual permissions for each binding, but may configure only one of its ends.
func TestBindingsCannotChangeTheTopicsOfOthers(t *testing.T) {
	bubble.Run(t, testBindingsCannotChangeTheTopicsOfOthers)
}

func testBindingsCannotChangeTheTopicsOfOthers(t *testing.T) {
	n, stream := start(t), amqp.Table{"x-queue-type": "stream"}
	admin := dial(t, n)
	orders := admin.create("orders", 2)
	admin.create("eve", 1)
	declare(t, channel(t, n), "audit", stream)
	declare(t, channel(t, n), "eve.stream", stream)
	declare(t, channel(t, n), "eve.classic", nil)
	permit(t, n, "eve", "^eve", ".*", ".*")
	conn, err := bubble.DialAMQP(t, strings.Replace(n.URL(), "guest:guest", "eve:eve", 1))
	must(t, err)
	defer conn.Close()
	first := amqp.Table{"x-stream-partition-order": int64(0)}
	bind := func(queue, exchange string) func(*amqp.Channel) error {
		return func(ch *amqp.Channel) error { return ch.QueueBind(queue, "0", exchange, false, first) }
	}
	for _, tt := range []struct {
		name    string
		refused bool
		do      func(*amqp.Channel) error
	}{
		{"her stream in another's topic", true, bind("eve.stream", "orders")},
		{"another's stream in her topic", true, bind("audit", "eve")},
		{"a stream that is declared in the same batch", true, func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare("eve.late", true, false, false, true, stream)
			must(t, err)
			return bind("eve.late", "orders")(ch)
		}},
		{"unbinding", true, func(ch *amqp.Channel) error { return ch.QueueUnbind("orders-0", "0", "orders", first) }},
		{"a binding that exists", false, bind("orders-0", "orders")},
		{"a classic queue", false, bind("eve.classic", "orders")},
		{"her stream in her topic", false, bind("eve.stream", "eve")},
	} {
		ch, err := conn.Channel()
		must(t, err)
		e, refused := errors.AsType[*amqp.Error](tt.do(ch))
		if refused != tt.refused || refused && e.Code != amqp.AccessRefused {
			t.Errorf("%s: got %v", tt.name, e)
		}
	}
	n.Restart()
	admin = dial(t, n)
	equal(t, "the topics", admin.topics(), "audit eve eve.late orders")
	equal(t, "the partitions", len(call[*kmsg.MetadataResponse](admin, orders.metadata(false)).Topics[0].Partitions), 2)
}
