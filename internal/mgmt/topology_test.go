package mgmt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestTopology checks that the picture of a vhost includes the effects of arguments, policies and links, and the route
// of a message.
func TestTopology(t *testing.T) { bubble.Run(t, testTopology) }

func testTopology(t *testing.T) {
	h := start(t, nil)
	defineShop(h)
	own := []string{
		"audit -dead-letter-> orders ", "orders -dead-letter-> dead died", "shop -alternate-> lost ",
		"shop -binding-> audit #", "shop -binding-> orders order.#",
	}
	links := []string{"audit -shovel-> copies @ 127.0.0.1/far mover", "shop @ hq -federation-> shop hq"}
	sorted := func(lists ...[]string) string {
		return strings.Join(slices.Sorted(slices.Values(slices.Concat(lists...))), "\n")
	}

	all := sorted(own, links)
	got := ""
	// links start soon after they are defined
	deadline := time.Now().Add(5 * time.Minute)
	for ; got != all && time.Now().Before(deadline); <-time.After(pollEvery) {
		got = edges(t, h.must(200, "GET", "/api/topology/%2F", "").body)
	}
	if got != all {
		t.Errorf("got\n%s\nwant\n%s", got, all)
	}
	for _, tt := range []struct {
		name, user, query string
		status            int
		want              string
	}{
		{"who does not monitor sees no links", "reader", "", 200, sorted(own)},
		{"around a queue", "reader", "?queue=orders", 200, sorted(own)},
		{"a message", "reader", `?message={"exchange":"shop","routing_key":"order.1","properties":{"headers":{"a":1}}}`,
			200, strings.NewReplacer("-binding", "-binding*").Replace(sorted(own, []string{"[{audit} {orders}]"}))},
		{"a queue that is not there", "reader", "?queue=none", 404, ""},
		{"an exchange that is not there", "reader", "?exchange=none", 404, ""},
		{"a message to one", "reader", `?message={"exchange":"none"}`, 404, ""},
		{"no message", "reader", `?message=[]`, 400, ""},
		{"no permissions", "stranger", "", 401, ""},
	} {
		a := h.as(tt.user, "GET", "/api/topology/%2F"+strings.ReplaceAll(tt.query, "#", "%23"), "")
		if a.status != tt.status || tt.status == 200 && edges(t, a.body) != tt.want {
			t.Errorf("%s: %d %s\nwant\n%s", tt.name, a.status, a.body, tt.want)
		}
		if strings.Contains(a.body, "secret") {
			t.Errorf("%s: %s", tt.name, a.body)
		}
	}
}

// defineShop declares exchanges, queues, policies and links, and users with few rights.
func defineShop(h *host) {
	h.must(201, "PUT", "/api/users/reader", `{"password":"reader","tags":"management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/reader", `{"configure":"","write":"","read":""}`)
	h.must(201, "PUT", "/api/users/stranger", `{"password":"stranger","tags":"monitoring"}`)
	for _, r := range [][3]string{
		{"PUT", "exchanges/%2F/shop", `{"type":"topic","arguments":{"alternate-exchange":"lost"}}`},
		{"PUT", "exchanges/%2F/dead", `{"type":"fanout"}`},
		{"PUT", "queues/%2F/orders",
			`{"durable":true,"arguments":{"x-dead-letter-exchange":"dead","x-dead-letter-routing-key":"died"}}`},
		{"PUT", "queues/%2F/audit", `{"durable":true}`},
		{"POST", "bindings/%2F/e/shop/q/orders", `{"routing_key":"order.#"}`},
		{"POST", "bindings/%2F/e/shop/q/audit", `{"routing_key":"#"}`},
		{"PUT", "policies/%2F/letters",
			`{"pattern":"^audit$","definition":{"dead-letter-exchange":"","dead-letter-routing-key":"orders"},
				"apply-to":"queues"}`},
		{"PUT", "parameters/federation-upstream/%2F/hq", `{"value":{"uri":"amqp://user:secret@127.0.0.1:1"}}`},
		{"PUT", "policies/%2F/federated",
			`{"pattern":"^shop$","definition":{"federation-upstream":"hq"},"apply-to":"exchanges"}`},
		{"PUT", "parameters/shovel/%2F/mover",
			`{"value":{"src-uri":"amqp://","src-queue":"audit",
			"dest-uri":"amqp://user:secret@127.0.0.1:1/far","dest-queue":"copies"}}`},
	} {
		h.must(201, r[0], "/api/"+r[1], r[2])
	}
}

type picture struct {
	Exchanges int `json:"exchange_count"`
	Queues    int `json:"queue_count"`
	Nodes     []struct {
		Kind, Name, Type string
		On               bool `json:"on_route"`
	}
	Edges []struct {
		From, To int
		By       string
		On       bool `json:"on_route"`
		Keys     []struct{ Key string }
	}
	Route *struct {
		Queues []struct{ Name string }
	}
}

// edges describes the edges of a topology, one in each line, and the queues at the end of its route.
func edges(t *testing.T, text string) string {
	p := parse[picture](t, text)
	var out []string
	for _, e := range p.Edges {
		mark := ""
		if e.On {
			mark = "*"
		}
		out = append(out, fmt.Sprintf("%s -%s%s-> %s %s",
			p.Nodes[e.From].Name, e.By, mark, p.Nodes[e.To].Name, e.Keys[0].Key))
	}
	if p.Route != nil {
		out = append(out, fmt.Sprint(p.Route.Queues))
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}
