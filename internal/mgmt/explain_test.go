package mgmt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestRoute checks that the explained route of a message is the one that the message takes.
func TestRoute(t *testing.T) { bubble.Run(t, testRoute) }

func testRoute(t *testing.T) {
	h := start(t, nil)
	defineRoutes(h)
	for _, tt := range []struct {
		name, exchange, body string
		want                 string // queues, and the route to them
	}{
		{"two bindings to one queue", "shop", `{"routing_key":"order.new"}`,
			"audit orders | shop matched inner(#.new) orders(*.new) orders(order.#) | inner matched audit()"},
		{"an alternate exchange", "shop", `{"routing_key":"x"}`, "rest | shop alternate | lost matched rest()"},
		{"CC and BCC", "shop", `{"routing_key":"x","properties":{"headers":{"CC":["order.1"],"BCC":["a.new"]}}}`,
			"audit orders | shop matched inner(#.new) orders(*.new) orders(order.#) | inner matched audit()"},
		{"the default exchange", "amq.default", `{"routing_key":"eu"}`, "eu | matched eu(eu)"},
		{"no such queue", "amq.default", `{"routing_key":"none"}`, "| unmatched"},
		{"headers", "hdr", `{"properties":{"headers":{"region":"eu","n":7,"more":1}}}`, "eu | hdr matched eu()"},
		{"other headers", "hdr", `{"properties":{"headers":{"region":"eu"}}}`, "| hdr unmatched"},
		{"a selector", "amq.direct", `{"properties":{"type":"order","headers":{"n":7}}}`,
			"eu | amq.direct matched eu()"},
		{"another selector", "amq.direct", `{"properties":{"user_id":"somebody","headers":{"n":7}}}`,
			"audit | amq.direct matched audit()"},
		{"a selector after a delay", "late", `{"routing_key":"b","properties":{"headers":{"x-delay":5}}}`,
			"eu+5 | late matched eu(b)"},
		{"by chance", "any", `{}`, "audit? eu? | any matched random audit() eu()"},
		{"no alternate exchange of that name", "nowhere", ``, "| nowhere unmatched"},
		{"held back", "late", `{"routing_key":"a","properties":{"headers":{"x-delay":5000}}}`,
			"orders+5000 | late matched orders(a)"},
		{"another user's message", "shop", `{"routing_key":"order.1","properties":{"user_id":"somebody"}}`,
			"orders | shop matched orders(order.#)"},
		{"an internal exchange", "inner", `{}`, "audit | inner matched audit()"},
	} {
		a := h.as("reader", "POST", "/api/exchanges/%2F/"+tt.exchange+"/route", tt.body)
		if a.status != 200 {
			t.Errorf("%s: %d %s", tt.name, a.status, a.body)
			continue
		}
		got := parse[explanation](t, a.body)
		described := got.String()
		if described != tt.want || got.Routed != (got.Count > 0) || got.Count != len(got.Queues) {
			t.Errorf("%s:\n%s\nwant\n%s", tt.name, described, tt.want)
		}
	}

	// The queue predicted for a hash is the one that gets the next message.
	for i := range 8 {
		body := fmt.Sprintf(`{"routing_key":"%d","properties":{},"payload":"","payload_encoding":"string"}`, i)
		want := parse[explanation](t, h.must(200, "POST", "/api/exchanges/%2F/hash/route", body).body).Queues
		h.must(200, "POST", "/api/exchanges/%2F/hash/publish", body)
		got := h.must(200, "POST", "/api/queues/%2F/"+want[0].Name+"/get",
			`{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`).body
		if len(want) != 1 || !strings.Contains(got, fmt.Sprintf(`"routing_key":"%d"`, i)) {
			t.Fatalf("key %d was to go to %v, which has %s", i, want, got)
		}
	}

	refuseRoutes(t, h)
	list := h.must(200, "GET", "/api/queues?columns=messages", "").body
	if slices.Contains(strings.FieldsFunc(list, func(r rune) bool { return r < '0' || r > '9' }), "1") {
		t.Errorf("a question has published something: %s", list)
	}
}

// defineRoutes declares exchanges of all types with their bindings, and users with few rights.
func defineRoutes(h *host) {
	h.must(201, "PUT", "/api/users/reader", `{"password":"reader","tags":"management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/reader", `{"configure":"","write":"","read":".*"}`)
	h.must(201, "PUT", "/api/users/stranger", `{"password":"stranger","tags":"monitoring"}`)
	for _, q := range []string{"orders", "audit", "eu", "rest"} {
		h.must(201, "PUT", "/api/queues/%2F/"+q, `{"durable":true}`)
	}
	for _, x := range [][2]string{
		{"shop", `{"type":"topic","arguments":{"alternate-exchange":"lost"}}`},
		{"lost", `{"type":"fanout"}`},
		{"hdr", `{"type":"headers"}`},
		{"inner", `{"type":"fanout","internal":true}`},
		{"any", `{"type":"x-random"}`},
		{"hash", `{"type":"x-consistent-hash"}`},
		{"late", `{"type":"x-delayed-message","arguments":{"x-delayed-type":"topic"}}`},
		{"nowhere", `{"type":"direct","arguments":{"alternate-exchange":"gone"}}`},
	} {
		h.must(201, "PUT", "/api/exchanges/%2F/"+x[0], x[1])
	}
	for _, b := range [][2]string{
		{"shop/q/orders", `{"routing_key":"order.#"}`},
		{"shop/q/orders", `{"routing_key":"*.new"}`},
		{"shop/e/inner", `{"routing_key":"#.new"}`},
		{"inner/q/audit", ``},
		{"lost/q/rest", ``},
		{"hdr/q/eu", `{"arguments":{"x-match":"all","region":"eu","n":7}}`},
		{"amq.direct/q/eu", `{"arguments":{"x-selector":"n > 5 AND JMSType = 'order'"}}`},
		{"amq.direct/q/audit", `{"arguments":{"x-selector":"user_id = 'somebody'"}}`},
		{"late/q/eu", `{"routing_key":"b","arguments":{"x-selector":"\"x-delay\" < 0"}}`},
		{"any/q/eu", ``},
		{"any/q/audit", ``},
		{"hash/q/eu", `{"routing_key":"1"}`},
		{"hash/q/audit", `{"routing_key":"1"}`}, {"late/q/orders", `{"routing_key":"a"}`},
	} {
		h.must(201, "POST", "/api/bindings/%2F/e/"+b[0], b[1])
	}
}

// An explanation is the response to a question for a route.
type explanation struct {
	Routed bool
	Count  int `json:"queue_count"`
	Queues []struct {
		Name    string
		Certain bool
		Delay   int
	}
	Steps []struct {
		Exchange, Outcome, Picks string
		Bindings                 []struct {
			Destination string
			Key         string `json:"routing_key"`
		}
	}
}

// String lists the queues, and then each exchange on the way to them.
func (x explanation) String() string {
	var words []string
	for _, q := range x.Queues {
		word := q.Name
		if !q.Certain {
			word += "?"
		}
		if q.Delay > 0 {
			word += fmt.Sprint("+", q.Delay)
		}
		words = append(words, word)
	}
	for _, s := range x.Steps {
		var by []string
		for _, b := range s.Bindings {
			by = append(by, b.Destination+"("+b.Key+")")
		}
		words = append(words, "|", s.Exchange, s.Outcome, s.Picks, strings.Join(by, " "))
	}
	return strings.Join(strings.Fields(strings.Join(words, " ")), " ")
}

// refuseRoutes asks for routes without the right to, or in a wrong way.
func refuseRoutes(t *testing.T, h *host) {
	for _, tt := range []struct {
		user, path, body string
		status           int
	}{
		{"stranger", "%2F/shop", `{}`, 401},
		{"reader", "%2F/none", `{}`, 404},
		{"reader", "nope/shop", `{}`, 404},
		{"reader", "%2F/shop", `{"properties":7}`, 400},
		{"reader", "%2F/shop", `{"routing_key":"` + strings.Repeat("k", 256) + `"}`, 400},
		{"reader", "%2F/shop", `{"properties":{"headers":{"CC":7}}}`, 400},
		{"reader", "%2F/late", `{"properties":{"headers":{"x-delay":"soon"}}}`, 400},
	} {
		if a := h.as(tt.user, "POST", "/api/exchanges/"+tt.path+"/route", tt.body); a.status != tt.status {
			t.Errorf("%s asks for %s with %s: %d %s, want %d", tt.user, tt.path, tt.body, a.status, a.body, tt.status)
		}
	}
}
