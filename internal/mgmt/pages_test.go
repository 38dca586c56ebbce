package mgmt_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestCallsOfThePages checks the calls that only the web pages need, through each node of a cluster. Then a node ends.
func TestCallsOfThePages(t *testing.T) { bubble.Run(t, testCallsOfThePages) }

func testCallsOfThePages(t *testing.T) {
	hosts := three(t)
	h := hosts[0]
	h.must(201, "PUT", "/api/users/outsider", `{"password": "outsider", "tags": "management"}`)
	h.must(201, "PUT", "/api/users/writer", `{"password": "writer", "tags": "management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/writer", `{"configure": ".*", "write": ".*", "read": "^$"}`)
	h.must(201, "PUT", "/api/users/reader", `{"password": "reader", "tags": "management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/reader", `{"configure": "^$", "write": "^$", "read": "^later$"}`)
	ch := dialAs(t, hosts[1].amqp, "Invoices")
	dialAs(t, hosts[2].amqp, "mailer"+strings.Repeat("ü", 20_000))
	fillReaders(t, h, ch)
	agree(t, hosts[:], readersAndClients)
	if a := h.as("outsider", "GET", "/api/stream/lag", ""); a.body != "[]" {
		t.Errorf("a user without permissions sees %s", a.body)
	}
	h.must(404, "GET", "/api/stream/super-streams/%2F/amq.direct/lag", "")
	h.must(400, "GET", "/api/connections?page=1&search_in=a,b,c,d,e,f,g,h,i", "")
	searchBodies(t, h, ch)
	due := fillDelayed(t, hosts[2], ch)
	for _, h := range hosts {
		browseDelayed(t, h, due)
	}
	maintainAnother(t, hosts[:])

	hosts[2].node.Close()
	agree(t, hosts[:2], map[string]string{"/api/nodes/2@test?columns=running": `{"running": false}`})
	agree(t, hosts[:2], map[string]string{
		"/api/exchanges/%2F/later/messages?columns=messages.payload&count=1": `{"messages": [{"payload": "0"}]}`,
		"/api/stream/lag?sort=name&columns=name,lag": `[
			{"name": "audit", "lag": 5}, {"name": "billing", "lag": 4}, {"name": "tail", "lag": 3}]`,
	})
	h.must(503, "GET", "/api/warren/nodes/2@test/log", "")
}

// dialAs opens a connection with a name.
func dialAs(t *testing.T, url, name string) *amqp.Channel {
	t.Helper()
	c, err := amqp.DialConfig(url, amqp.Config{
		Properties: amqp.Table{"connection_name": name},
		Dial:       func(_, addr string) (net.Conn, error) { return bubble.Dial(t, addr) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

func publishConfirmed(t *testing.T, ch *amqp.Channel, exchange, key string, m amqp.Publishing) {
	t.Helper()
	if d, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m); err != nil || !d.Wait() {
		t.Fatalf("not confirmed: %v", err)
	}
}

// fillReaders makes a super stream. Its first partition gets five messages, a subscription that has read nothing, a
// group that has acknowledged one message, and a consumer that has got two.
func fillReaders(t *testing.T, h *host, ch *amqp.Channel) {
	h.must(204, "PUT", "/api/stream/super-streams/%2F/log", `{"partitions": 2}`)
	for i := range 5 {
		publishConfirmed(t, ch, "log", "0", amqp.Publishing{Body: fmt.Append(nil, "order ", i)})
	}
	_, err := ch.QueueDeclare("audit", true, false, false, false,
		amqp.Table{"x-subscribe": "log-0", "x-stream-offset": "first"})
	if err := errors.Join(err, ch.Qos(2, 0, false)); err != nil {
		t.Fatal(err)
	}
	_, tailErr := ch.Consume("log-0", "tail", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	got, err := ch.Consume("log-0", "member", false, false, false, false,
		amqp.Table{"x-stream-offset": "first", "x-stream-group": "billing"})
	if err := errors.Join(tailErr, err); err != nil {
		t.Fatal(err)
	}
	if err := (<-got).Ack(false); err != nil {
		t.Fatal(err)
	}
}

// readersAndClients are the responses of every node after fillReaders.
var readersAndClients = map[string]string{
	"/api/stream/lag?sort=lag&sort_reverse=true&columns=kind,name,stream,offset,lag,client_name": `[
		{"kind": "subscription", "name": "audit", "stream": "log-0", "offset": 0, "lag": 5},
		{"kind": "group", "name": "billing", "stream": "log-0", "offset": 1, "lag": 4},
		{"kind": "consumer", "name": "tail", "stream": "log-0", "offset": 2, "lag": 3, "client_name": "Invoices"}]`,
	"/api/stream/super-streams/%2F/log/lag?page=2&page_size=1&sort=lag&sort_reverse=true&columns=name": `{
		"filtered_count": 3, "item_count": 1, "items": [{"name": "billing"}],
		"page": 2, "page_count": 3, "page_size": 1, "total_count": 3}`,
	"/api/stream/super-streams/%2F/log/partitions?columns=name,messages": `[
		{"name": "log-0", "messages": 5}, {"name": "log-1", "messages": 0}]`,
	"/api/overview?columns=queue_totals.messages_ready,queue_totals.messages_retained": `{
		"queue_totals": {"messages_ready": 10, "messages_retained": 5}}`,
	"/api/vhosts/%2F?columns=messages_retained": `{"messages_retained": 5}`,
	"/api/connections?page=1&name=invoice&search_in=user,user_provided_name&columns=node": `{
		"filtered_count": 1, "item_count": 1, "items": [{"node": "1@test"}],
		"page": 1, "page_count": 1, "page_size": 100, "total_count": 2}`,
	"/api/channels?page=1&name=mail&search_in=connection_details.client_name&columns=node": `{
		"filtered_count": 1, "item_count": 1, "items": [{"node": "2@test"}],
		"page": 1, "page_count": 1, "page_size": 100, "total_count": 2}`,
	"/api/channels?sort=node&columns=connection_details.client_name": `[
		{"connection_details": {"client_name": "Invoices"}},
		{"connection_details": {"client_name": "mailer` + strings.Repeat("ü", 124) + `…"}}]`,
	"/api/consumers?columns=channel_details.client_name": `[
		{"channel_details": {"client_name": "Invoices"}}, {"channel_details": {"client_name": "Invoices"}}]`,
}

// searchBodies looks for texts in a stream, and in a queue with a body of many frames.
func searchBodies(t *testing.T, h *host, ch *amqp.Channel) {
	if _, err := ch.QueueDeclare("mail", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{"first", strings.Repeat("x", 1<<20) + "grüße", "last"} {
		publishConfirmed(t, ch, "", "mail", amqp.Publishing{Body: []byte(body)})
	}
	search := func(queue, text string) string {
		filter := url.QueryEscape(`{"body": "` + text + `"}`)
		return "/api/queues/%2F/" + queue + "/messages?columns=messages.position,messages.offset&filter=" + filter
	}
	agree(t, []*host{h}, map[string]string{
		search("mail", "st"):     `{"messages": [{"position": 1}, {"position": 3}]}`,
		search("mail", "xgrüße"): `{"messages": [{"position": 2}]}`,
		search("mail", "First"):  `{"messages": []}`,
		search("log-0", "der 3"): `{"messages": [{"offset": 3}]}`,
	})
	h.must(400, "GET", search("mail", strings.Repeat("x", 1025)), "")
}

// fillDelayed publishes five delayed messages, whose bodies are their ranks by due time. The result is the earliest
// due time that the first message can have.
func fillDelayed(t *testing.T, h *host, ch *amqp.Channel) (due time.Time) {
	h.must(201, "PUT", "/api/exchanges/%2F/later",
		`{"type": "x-delayed-message", "durable": true, "arguments": {"x-delayed-type": "topic"}}`)
	h.must(201, "PUT", "/api/users/keyed", `{"password": "keyed", "tags": "management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/keyed", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	h.must(201, "PUT", "/api/topic-permissions/%2F/keyed", `{"exchange": "later", "write": "", "read": "^own$"}`)
	due = time.Now().Add(time.Hour - time.Minute) // the broker's clock may differ a little
	for _, rank := range []int64{3, 0, 4, 2, 1} {
		delay := amqp.Table{"x-delay": (rank + 1) * time.Hour.Milliseconds()}
		publishConfirmed(t, ch, "later", "k", amqp.Publishing{Headers: delay, Body: fmt.Append(nil, rank)})
	}
	return due
}

// browseDelayed reads the messages of fillDelayed in pages.
func browseDelayed(t *testing.T, h *host, due time.Time) {
	type page struct {
		Messages []struct {
			Payload string
			DueAt   int64 `json:"due_at"`
		}
		Next string
	}
	const path = "/api/exchanges/%2F/later/messages?count=2&next="
	var bodies []string
	for p, more := (page{}), true; more; more = p.Next != "" {
		p = parse[page](t, h.must(200, "GET", path+p.Next, "").body)
		for _, m := range p.Messages {
			if hours := int(time.UnixMilli(m.DueAt).Sub(due).Hours()); fmt.Sprint(hours) != m.Payload {
				t.Errorf("message %s is due %d hours after the first", m.Payload, hours)
			}
			bodies = append(bodies, m.Payload)
		}
	}
	if !slices.Equal(bodies, []string{"0", "1", "2", "3", "4"}) {
		t.Errorf("the delayed messages are %q", bodies)
	}
	h.must(400, "GET", path+"soon", "")
	h.must(404, "GET", "/api/exchanges/%2F/amq.direct/messages", "")
	for _, user := range []string{"outsider", "writer", "reader", "keyed"} {
		if a := h.as(user, "GET", path, ""); a.status < 400 || !strings.Contains(a.body, "access") {
			t.Errorf("%s cannot bind a queue to the exchange, and gets %d %s", user, a.status, a.body)
		}
	}
}

// maintainAnother drains and revives the last node through the first node, and follows the log of the last node.
func maintainAnother(t *testing.T, hosts []*host) {
	const path = "/api/warren/nodes/2@test/"
	h := hosts[0]
	r, err := http.NewRequestWithContext(t.Context(), "GET", h.url+path+"log?lines=0&follow=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth("guest", "guest")
	log, err := bubble.HTTP(t).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Body.Close()
	hosts[2].as("writer", "GET", "/api/users", "") // only that node logs the refusal
	for lines := bufio.NewScanner(log.Body); !strings.Contains(lines.Text(), "access denied: user 'writer'"); {
		if !lines.Scan() {
			t.Fatalf("the log ends without the refusal: %v", lines.Err())
		}
	}
	for _, request := range []string{"GET log", "POST drain", "POST revive"} {
		method, action, _ := strings.Cut(request, " ")
		if a := h.as("writer", method, path+action, ""); a.status != 401 {
			t.Errorf("%s by a user who is no administrator: %d", request, a.status)
		}
	}
	h.must(404, "POST", "/api/warren/nodes/3@test/drain", "")
	drained := func(want bool) {
		agree(t, hosts[:1], map[string]string{"/api/nodes?columns=being_drained": fmt.Sprintf(
			`[{"being_drained": false}, {"being_drained": false}, {"being_drained": %v}]`, want)})
	}
	if a := h.do("POST", path+"drain", ""); a.status >= 300 {
		t.Fatalf("the drain fails: %d %s", a.status, a.body)
	}
	drained(true)
	h.must(204, "POST", path+"revive", "")
	drained(false)
}
