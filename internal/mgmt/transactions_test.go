package mgmt_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// prepare is the beginning of the headers of a transactional message, up to the id.
const prepare = `"x-transaction":"prepare","x-transaction-id":`

// post publishes a message with the given headers, as JSON members, and waits for its confirm.
func (h *host) post(exchange, key, headers string) {
	h.t.Helper()
	h.must(200, "POST", "/api/exchanges/"+exchange+"/publish", fmt.Sprintf(
		`{"routing_key":%q,"payload":"body","payload_encoding":"string","properties":{"headers":{%s}}}`, key, headers))
}

// mustWhenServed is must for a request about transactions. It repeats the request after a 503, because balancing may
// be moving the transactions to another node.
func (h *host) mustWhenServed(status int, method, path, body string) (a answer) {
	h.t.Helper()
	wait.UntilNil(h.t, "the expected response", func() error {
		a = h.do(method, path, body)
		if a.status == http.StatusServiceUnavailable {
			return errors.New(a.body)
		}
		return nil
	})
	if a.status != status {
		h.t.Fatalf("%s %s %s: %d %s, want %d", method, path, body, a.status, a.body, status)
	}
	return a
}

// TestKeysIDsAndTransactions checks that each node shows order by key, deduplication and transactions, and decides. A
// single node plays all three parts.
func TestKeysIDsAndTransactions(t *testing.T) {
	run := func(t *testing.T, hosts [3]*host) {
		for vhost, test := range map[string]func(*testing.T, [3]*host){
			"keys": showsKeys, "ids": showsIDs, "tx": decidesTransactions, "traced": tracesWaiting,
		} {
			bubble.Case(t, vhost, func(t *testing.T) {
				var own [3]*host
				for i, h := range hosts {
					own[i] = &host{t: t, node: h.node, url: h.url, amqp: h.amqp + vhost}
				}
				own[0].must(201, "PUT", "/api/vhosts/"+vhost, "")
				test(t, own)
			})
		}
	}
	bubble.Subtest(t, "one", func(t *testing.T) {
		h := start(t, nil)
		run(t, [3]*host{h, h, h})
	})
	bubble.Subtest(t, "three", func(t *testing.T) {
		hosts := three(t)
		run(t, hosts)
		losesSystemQueues(t, hosts)
	})
}

// losesSystemQueues checks that transactions without a node are not taken for none, and that health checks know the
// queues of exchanges.
func losesSystemQueues(t *testing.T, h [3]*host) {
	h[0].must(201, "PUT", "/api/policies/%2F/alone",
		`{"pattern":"^amq.transactions$","definition":{"ha-mode":"nodes","ha-params":["2@test"]}}`)
	h[0].must(201, "PUT", "/api/policies/%2F/pair",
		`{"pattern":"^x$","definition":{"ha-mode":"nodes","ha-params":["0@test","2@test"]}}`)
	h[0].must(201, "PUT", "/api/exchanges/%2F/x",
		`{"type":"x-message-deduplication","durable":true,"arguments":{"x-cache-size":10}}`)
	h[0].must(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
	h[2].post("%2F/amq.default", "q", prepare+`"2"`)
	agree(t, h[:], map[string]string{"/api/transactions/%2F?columns=id,node": `[{"id":"2","node":"2@test"}]`})
	h[2].node.Close()
	h[0].must(503, "GET", "/api/transactions/%2F", "")
	h[1].must(503, "POST", "/api/transactions/%2F/2", `{"decision":"commit"}`)
	agree(t, h[:1], map[string]string{
		"/api/health/checks/node-is-mirror-sync-critical?columns=queues.readable_name": `{
			"queues":[{"readable_name":"ids of exchange 'x' in vhost '/'"}]}`,
	})
}

func showsKeys(t *testing.T, h [3]*host) {
	h[0].must(201, "PUT", "/api/queues/keys/plain", `{}`)
	h[0].must(201, "PUT", "/api/queues/keys/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	h[0].must(201, "PUT", "/api/queues/keys/q", `{"durable":true}`)
	h[0].must(201, "PUT", "/api/policies/keys/p",
		`{"pattern":"^(q|log)$","definition":{"message-group":"order","group-retry":"pass"}}`)
	for _, key := range []string{"a", "b", "b", "b", "a", "c"} {
		h[0].post("keys/amq.default", "q", `"order":"`+key+`"`)
	}
	if _, err := dial(t, h[1].amqp).Consume("q", "worker", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	agree(t, h[:], map[string]string{
		"/api/queues/keys?columns=name,message_group,keys_in_use,messages_held_back,deduplication_ids": `[
			{"name":"log"}, {"name":"plain"}, {"name":"q","keys_in_use":3,"messages_held_back":3,
			"message_group":{"key":"order","in_flight":1,"retry":"pass"}}]`,
		"/api/queues/keys/q/keys?count=2": `[
			{"key":"b","consumer_tag":"worker","messages_unacknowledged":1,"messages_delayed":0,"messages_held_back":2},
			{"key":"a","consumer_tag":"worker","messages_unacknowledged":1,"messages_delayed":0,"messages_held_back":1}
		]`,
		"/api/queues/keys/plain/keys": `[]`,
		"/api/queues/keys/log/keys":   `[]`,
	})
	h[2].must(404, "GET", "/api/queues/keys/none/keys", "")
	h[2].must(400, "GET", "/api/queues/keys/q/keys?count=0", "")
}

func showsIDs(t *testing.T, h [3]*host) {
	h[0].must(201, "PUT", "/api/queues/ids/own", `{"durable":true,"arguments":{"x-message-deduplication":true}}`)
	h[1].must(201, "PUT", "/api/queues/ids/numbered", `{"durable":true}`)
	h[1].must(201, "PUT", "/api/queues/ids/behind", `{"durable":true}`)
	h[2].must(201, "PUT", "/api/exchanges/ids/x",
		`{"type":"x-message-deduplication","durable":true,"arguments":{"x-cache-size":10}}`)
	h[2].must(201, "POST", "/api/bindings/ids/e/x/q/behind", `{}`)
	for i, id := range []string{"1", "2", "1", "1", "2"} {
		h[i%3].post("ids/amq.default", "own", `"x-deduplication-header":`+id)
		h[i%3].post("ids/x", "", `"x-deduplication-header":`+id)
		h[i%3].post("ids/amq.default", "numbered", `"x-producer-id":"p","x-producer-sequence":`+id)
	}
	agree(t, h[:], map[string]string{
		"/api/queues/ids?columns=name,deduplication_ids,deduplication_producers,message_stats.duplicates": `[
			{"name":"behind","message_stats":{}},
			{"name":"numbered","deduplication_producers":1,"message_stats":{"duplicates":3}},
			{"name":"own","deduplication_ids":2,"message_stats":{"duplicates":3}}]`,
		"/api/queues/ids/behind?columns=messages,deduplication_ids":          `{"messages":2}`,
		"/api/exchanges/ids/x?columns=deduplication_ids,duplicates":          `{"deduplication_ids":2,"duplicates":3}`,
		"/api/exchanges/ids/amq.fanout?columns=deduplication_ids,duplicates": `{}`,
		"/api/vhosts/ids?columns=message_stats.duplicates,transactions":      `{"message_stats":{"duplicates":6}}`,
	})
	h[0].must(404, "DELETE", "/api/exchanges/ids/x/contents", "")
}

func decidesTransactions(t *testing.T, h [3]*host) {
	const commit, rollback = `{"decision":"commit"}`, `{"decision":"rollback"}`
	h[0].must(201, "PUT", "/api/queues/tx/q", `{"durable":true}`)
	h[0].must(404, "POST", "/api/transactions/tx/none", commit)
	h[0].must(404, "GET", "/api/exchanges/tx/amq.transactions", "")
	agree(t, h[:], map[string]string{"/api/transactions/tx": `[]`})
	for i, id := range []string{"z/1", "b", "z/1", "c"} {
		h[i%3].post("tx/amq.default", "q", prepare+`"`+id+`"`)
	}
	agree(t, h[:], map[string]string{
		"/api/transactions/tx?columns=id":            `[{"id":"z/1"},{"id":"b"},{"id":"c"}]`,
		"/api/transactions/tx?columns=id&count=1":    `[{"id":"z/1"}]`,
		"/api/transactions?columns=id,vhost&count=2": `[{"id":"z/1","vhost":"tx"},{"id":"b","vhost":"tx"}]`,
		"/api/transactions/tx/z%2F1?columns=messages,message_bytes,reply_to,checks,check_limit,check_after": `{
			"messages":2,"message_bytes":8,"reply_to":null,"checks":0,"check_limit":15,"check_after":6000}`,
	})
	for i, tt := range []struct {
		status           int
		method, id, body string
		says             string
	}{
		{400, "POST", "b", `{"decision":"maybe"}`, "'commit' or 'rollback'"},
		{404, "POST", "none", commit, "is unknown"},
		{204, "POST", "z%2F1", commit, ""},
		{204, "POST", "z%2F1", commit, ""},
		{409, "POST", "z%2F1", rollback, "already committed"},
		{204, "POST", "b", rollback, ""},
		{409, "POST", "b", commit, "already rolled back"},
		{404, "GET", "b", "", "unknown or decided"},
	} {
		a := h[i%3].mustWhenServed(tt.status, tt.method, "/api/transactions/tx/"+tt.id, tt.body)
		if !strings.Contains(a.body, tt.says) {
			t.Errorf("%v: %s", tt, a.body)
		}
	}
	agree(t, h[:], map[string]string{
		"/api/queues/tx/q?columns=messages": `{"messages":2}`,
		"/api/vhosts/tx?columns=transactions.undecided,transactions.committed,transactions.rolled_back": `{
			"transactions":{"undecided":1,"committed":1,"rolled_back":1}}`,
	})
	h[0].post("tx/amq.default", "q", prepare+`"d"`)
	for i, want := range []string{`{"transactions":2}`, `{"transactions":0}`, `{"transactions":0}`} {
		got := h[i].mustWhenServed(200, "POST", "/api/transactions/tx", rollback).body
		if strings.TrimSpace(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func tracesWaiting(t *testing.T, h [3]*host) {
	h[0].must(201, "PUT", "/api/traces/traced/all", `{}`)
	h[0].must(201, "PUT", "/api/queues/traced/q", `{"durable":true,"arguments":{"x-message-deduplication":true}}`)
	h[0].must(201, "PUT", "/api/queues/traced/checks", `{"durable":true}`)
	h[1].must(201, "PUT", "/api/exchanges/traced/x",
		`{"type":"x-message-deduplication","durable":true,"arguments":{"x-cache-size":10}}`)
	h[1].must(201, "POST", "/api/bindings/traced/e/x/q/q", `{}`)
	h[2].post("traced/x", "", `"case":"first","x-deduplication-header":1`)
	h[2].post("traced/x", "", `"case":"at-exchange","x-deduplication-header":1`)
	h[2].post("traced/amq.default", "q", `"case":"at-queue","x-deduplication-header":1`)
	h[2].post("traced/amq.default", "q", prepare+`"1","case":"committed"`)
	h[2].mustWhenServed(204, "POST", "/api/transactions/traced/1", `{"decision":"commit"}`)
	ch := dial(t, h[2].amqp)
	if _, err := ch.Consume("checks", "", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.Publish("", "q", false, false, amqp.Publishing{ReplyTo: "checks", Headers: amqp.Table{
		"case": "given-up", "x-transaction-id": "2", "x-transaction": "prepare", "x-check-after": 1, "x-check-limit": 1,
	}}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"first":       "published x deduplication, routed x, queued q",
		"at-exchange": "published x deduplication, duplicate x",
		"at-queue":    "published, duplicate q",
		"committed":   "published decision, routed, queued q",
		"given-up":    "published decision, undecided q",
	} {
		wait.UntilNil(t, "the expected response", func() error {
			var steps []string
			found := h[1].must(200, "GET", "/api/traced-messages/traced?header=case&value="+name, "").body
			for _, m := range parse[struct{ Messages []struct{ ID string } }](t, found).Messages {
				type step struct{ What, Exchange, Queue, Awaits string }
				story := h[1].must(200, "GET", "/api/traced-messages/traced/"+m.ID, "").body
				for _, s := range parse[struct{ Steps []step }](t, story).Steps {
					words := strings.Fields(fmt.Sprintln(s.What, s.Exchange, s.Queue, s.Awaits))
					steps = append(steps, strings.Join(words, " "))
				}
			}
			if got := strings.Join(steps, ", "); got != want {
				return fmt.Errorf("%s: got %q, want %q", name, got, want)
			}
			return nil
		})
	}
	h[0].mustWhenServed(409, "POST", "/api/transactions/traced/2", `{"decision":"commit"}`)
}

// TestDecideAllDuringMoves commits pairs of transactions while their leader moves from node to node. No message may be
// lost or repeated, and a request that has decided both transactions must say so.
func TestDecideAllDuringMoves(t *testing.T) { bubble.Run(t, testDecideAllDuringMoves) }

func testDecideAllDuringMoves(t *testing.T) {
	h := three(t)
	h[0].must(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
	messages := 0
	commitPair := func() (leader string) {
		for range 2 {
			messages++
			h[messages%3].post("%2F/amq.default", "q", fmt.Sprintf(`%s"%d"`, prepare, messages))
		}
		leader = h[0].mustWhenServed(200, "GET", "/api/transactions/%2F?columns=node&count=1", "").body
		got := h[0].mustWhenServed(200, "POST", "/api/transactions/%2F", `{"decision":"commit"}`).body
		if strings.TrimSpace(got) != `{"transactions":2}` {
			t.Fatalf("got %s, want 2 transactions", got)
		}
		return leader
	}
	for move := range long.Pick(10, 200) {
		node := fmt.Sprintf(`"%d@test"`, move%3)
		policy := `{"pattern":"^amq.transactions$","definition":{"ha-mode":"nodes","ha-params":[` + node + `]}}`
		if a := h[0].do("PUT", "/api/policies/%2F/p", policy); a.status >= 300 {
			t.Fatalf("the policy was refused: %d %s", a.status, a.body)
		}
		wait.Until(t, "the move to "+node, func() bool { return strings.Contains(commitPair(), node) })
	}
	agree(t, h[:], map[string]string{"/api/queues/%2F/q?columns=messages": fmt.Sprintf(`{"messages":%d}`, messages)})
}

// TestDecideAllInBatches commits one transaction more than Access.DecideAll lists at a time.
func TestDecideAllInBatches(t *testing.T) { bubble.Run(t, testDecideAllInBatches) }

func testDecideAllInBatches(t *testing.T) {
	long.SkipIfShort(t)
	const count = 2049
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{}`)
	for i := range count {
		h.post("%2F/amq.default", "q", fmt.Sprintf(`%s"%d"`, prepare, i))
	}
	got := h.must(200, "POST", "/api/transactions/%2F", `{"decision":"commit"}`).body
	if want := fmt.Sprintf(`{"transactions":%d}`, count); strings.TrimSpace(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestRightsToKeysAndTransactions checks the rights of users without permissions in the vhost, and with too few.
func TestRightsToKeysAndTransactions(t *testing.T) { bubble.Run(t, testRightsToKeysAndTransactions) }

func testRightsToKeysAndTransactions(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{}`)
	h.post("%2F/amq.default", "q", prepare+`"1"`)
	for _, tt := range []struct {
		user, tag, may     string
		keys, list, decide int
	}{
		{"stranger", "monitoring", "", 401, 401, 401},
		{"admin", "administrator", "", 401, 200, 401},
		{"idle", "management", `{"configure":".*","write":"^q$","read":""}`, 401, 200, 401},
		{"worker", "management", `{"configure":"","write":"^amq.default$","read":"^q$"}`, 200, 200, 404},
		{"boss", "administrator", `{"configure":"","write":"^amq.default$","read":""}`, 401, 200, 204},
	} {
		h.must(201, "PUT", "/api/users/"+tt.user, fmt.Sprintf(`{"password":%q,"tags":%q}`, tt.user, tt.tag))
		if tt.may != "" {
			h.must(201, "PUT", "/api/permissions/%2F/"+tt.user, tt.may)
		}
		sees := strings.Contains(h.as(tt.user, "GET", "/api/transactions", "").body, `"id"`)
		got := [...]int{
			h.as(tt.user, "GET", "/api/queues/%2F/q/keys", "").status,
			h.as(tt.user, "GET", "/api/transactions/%2F", "").status,
			h.as(tt.user, "GET", "/api/transactions/%2F/1", "").status,
			h.as(tt.user, "POST", "/api/transactions/%2F/1", `{"decision":"commit"}`).status,
		}
		if want := [...]int{tt.keys, tt.list, tt.list, tt.decide}; got != want || sees != (tt.list == 200) {
			t.Errorf("%s: got %v, want %v; sees it among all: %v", tt.user, got, want, sees)
		}
	}
}

// TestOwnersOfTransactions checks whose transactions a request decides, if three users have the same ids.
func TestOwnersOfTransactions(t *testing.T) { bubble.Run(t, testOwnersOfTransactions) }

func testOwnersOfTransactions(t *testing.T) {
	const commit, rollback = `{"decision":"commit"}`, `{"decision":"rollback"}`
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{}`)
	for _, user := range []string{"ann", "bob", "cat"} {
		h.must(201, "PUT", "/api/users/"+user, fmt.Sprintf(`{"password":%q,"tags":"management"}`, user))
		h.must(201, "PUT", "/api/permissions/%2F/"+user, `{"configure":"","write":".*","read":""}`)
		for _, id := range []string{"1", "2", user} {
			h.as(user, "POST", "/api/exchanges/%2F/amq.default/publish", fmt.Sprintf(
				`{"routing_key":"q","payload":"","payload_encoding":"string","properties":{"headers":{%s%q}}}`,
				prepare, id))
		}
	}
	for _, tt := range []struct {
		user, method, path, body string
		status                   int
		says                     string
	}{
		{"guest", "GET", "?owner=bob&columns=owner&count=1", "", 200, `[{"owner":"bob"}]`},
		{"guest", "GET", "/1", "", 409, "3 users have"},
		{"guest", "POST", "/1", commit, 409, "3 users have"},
		{"guest", "POST", "/1?owner=ann", commit, 204, ""},
		{"guest", "POST", "/ann", commit, 204, ""},
		{"bob", "GET", "/1", "", 200, `"owner":"bob"`},
		{"bob", "POST", "/cat", commit, 404, "is unknown"},
		{"bob", "POST", "/cat?owner=cat", commit, 401, "is another user's"},
		{"bob", "POST", "?owner=cat", rollback, 401, "only an administrator"},
		{"bob", "POST", "", rollback, 200, `"transactions":3`},
		{"guest", "POST", "", `{"decision":"rollback","owner":"ann"}`, 400, "there is no 'owner'"},
		{"guest", "POST", "?older_than=86400000", rollback, 200, `"transactions":0`},
		{"guest", "POST", "?owner=ann", commit, 200, `"transactions":1`},
		{"guest", "POST", "", rollback, 200, `"transactions":3`},
	} {
		a := h.as(tt.user, tt.method, "/api/transactions/%2F"+tt.path, tt.body)
		if a.status != tt.status || !strings.Contains(a.body, tt.says) {
			t.Errorf("%v: %d %s", tt, a.status, a.body)
		}
	}
	agree(t, []*host{h}, map[string]string{"/api/queues/%2F/q?columns=messages": `{"messages":3}`})
}

// TestExchangeOfTransactions checks that nothing done to amq.transactions harms transactions or definitions.
func TestExchangeOfTransactions(t *testing.T) { bubble.Run(t, testExchangeOfTransactions) }

func testExchangeOfTransactions(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
	for _, x := range [][2]string{
		{"amq.transactions", "fanout"}, {"amq.other", "x-transactions"}, {"amq.transactions", "x-transactions"},
	} {
		h.must(204, "POST", "/api/definitions",
			fmt.Sprintf(`{"exchanges":[{"vhost":"/","name":%q,"type":%q,"durable":false}]}`, x[0], x[1]))
		h.must(404, "GET", "/api/exchanges/%2F/"+x[0], "")
	}
	h.post("%2F/amq.default", "q", prepare+`"1"`)

	h.must(401, "DELETE", "/api/exchanges/%2F/amq.transactions", "")
	h.must(404, "DELETE", "/api/exchanges/%2F/amq.transactions/contents", "")
	h.must(401, "POST", "/api/bindings/%2F/e/amq.transactions/q/q", `{}`)
	h.must(401, "POST", "/api/bindings/%2F/e/amq.fanout/e/amq.transactions", `{}`)
	h.must(400, "POST", "/api/exchanges/%2F/amq.transactions/publish",
		`{"routing_key":"","payload":"","payload_encoding":"string","properties":{}}`)
	for _, path := range []string{"/api/definitions", "/api/topology/%2F", "/api/queues"} {
		if a := h.must(200, "GET", path, ""); strings.Contains(a.body, "transactions") {
			t.Errorf("%s: %s", path, a.body)
		}
	}
	h.must(204, "POST", "/api/transactions/%2F/1", `{"decision":"commit"}`)
	agree(t, []*host{h}, map[string]string{"/api/queues/%2F/q?columns=messages": `{"messages":1}`})
}
