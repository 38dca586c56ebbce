package conformance

import (
	"fmt"
	"strings"
)

// policyKeys generate settings for policies of queues: a limit, or the behaviour when it is reached. Operator policies
// may not define dead-letter exchanges.
var policyKeys = []func(*generator) string{
	func(g *generator) string {
		return g.pick(fmt.Sprintf("max-length=%d", g.IntN(4)),
			"overflow="+g.pick("drop-head", "reject-publish", "reject-publish-dlx"))
	},
	func(g *generator) string { return fmt.Sprintf("message-ttl=%d", 3_600_000+g.IntN(2)) },
	func(g *generator) string { return fmt.Sprintf("expires=%d", 3_600_000+g.IntN(2)) },
}

// policy sets or deletes a policy. Priorities are different for each name, because RabbitMQ does not define which of
// two equal ones applies.
func (g *generator) policy() string {
	kind, n := g.pick("policies", "policies", "operator-policies"), g.IntN(2)
	path := fmt.Sprintf("/api/%s/%%2F/%s", kind, g.name(fmt.Sprintf("p%d", n)))
	if g.IntN(4) == 0 {
		return "http DELETE " + path
	}
	pattern, to := g.pick("^q0-%d$", "^q0-%d$", "^q[01]-%d$", "-%d$"), g.pick("queues", "queues", "all")
	var keys []string
	for _, key := range policyKeys {
		if g.IntN(2) == 0 {
			keys = append(keys, key(g))
		}
	}
	switch {
	case kind == "policies" && g.IntN(4) == 0:
		pattern, to = g.pick("^x0-%d$", "-%d$"), g.pick("exchanges", "all")
		keys = []string{"alternate-exchange=" + g.anyExchange()}
	case kind == "policies" && pattern == "^q0-%d$" && g.IntN(2) == 0: // as in queue
		keys = append(keys, `dead-letter-exchange=""`, "dead-letter-routing-key="+g.name("q2"))
	case len(keys) == 0:
		keys = append(keys, "max-length="+g.pick("1", "-1")) // an invalid value
	}
	return fmt.Sprintf("http PUT %s pattern=%s definition={%s} apply-to=%s priority=%d",
		path, fmt.Sprintf(pattern, g.seed), strings.Join(keys, " "), to, 2*g.IntN(3)+n)
}

// topics changes the topic permissions of connection c.
func (g *generator) topics() string {
	return fmt.Sprintf("http PUT /api/topic-permissions/%%2F/%s exchange=%s write=%s read=%s",
		g.name("u"), g.anyExchange(), g.pick(".*", "^a", "b$", `""`), g.pick(".*", "^a", "#", `""`))
}

// permissions changes the permissions of connection c.
func (g *generator) permissions() string {
	some := func() string { return g.pick(".*", ".*", "^q", "^x", "^[qx]0", "^[qx]1|default", `""`) }
	return fmt.Sprintf("http PUT /api/permissions/%%2F/%s configure=%s write=%s read=%s",
		g.name("u"), some(), some(), some())
}

// limited returns an operation of connection a, executed by c.
func (g *generator) limited() string {
	var command string
	switch g.IntN(8) {
	case 0:
		command = g.queue(g.anyQueue())
	case 1:
		command = g.exchange(g.anyExchange())
	case 2:
		command = g.bind()
	case 3:
		command = strings.Replace(g.bind(), ".bind", ".unbind", 1)
	case 4:
		command = "a.1 queue.purge queue=" + g.anyQueue()
	case 5:
		command = "a.1 basic.get no-ack queue=" + g.anyQueue()
	default:
		command = g.publish()
	}
	_, what, _ := strings.Cut(command, " ")
	return "c.1 " + what
}

// request returns a request to the management API. In some of them required members are missing or invalid.
func (g *generator) request() string {
	queue, exchange := "/api/queues/%2F/"+g.anyQueue(), "/api/exchanges/%2F/"+g.anyExchange()
	binding := "/api/bindings/%2F/e/" + g.anyExchange() + "/q/" + g.name(g.pick("q0", "q1"))
	wrong := func(right, instead string) string {
		if g.IntN(10) == 0 {
			return instead
		}
		return right
	}
	switch g.IntN(12) {
	case 0, 1, 2:
		key := g.key()
		if g.IntN(2) == 0 {
			exchange, key = "/api/exchanges/%2F/amq.default", g.anyQueue()
		}
		properties := g.maybe("delivery_mode=2") + g.maybe(fmt.Sprintf(" priority=%d", g.IntN(5))) +
			g.maybe(" headers={h="+g.pick("1", `"1"`, "true", "a")+"}")
		return fmt.Sprintf("http POST %s/publish routing_key=%s properties={%s} payload=m%d%s",
			exchange, key, strings.TrimSpace(properties), len(g.lines), wrong(" payload_encoding=string", ""))
	case 3, 4, 5:
		count := 1 + g.IntN(3)
		mode := g.pick("ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false")
		return fmt.Sprintf("http POST %s/get count=%d%s%s",
			queue, count, wrong(" ackmode="+mode, ""), wrong(" encoding="+g.pick("auto", "base64"), ""))
	case 6:
		return "http PUT " + queue + g.maybe(" durable") +
			wrong(fmt.Sprintf(" arguments={x-max-length=%d}", g.IntN(3)), " arguments={x-max-length=a}")
	case 7:
		return "http PUT " + exchange +
			wrong(" type="+g.pick("direct", "fanout", "topic", "headers"), "") + g.maybe(" durable")
	case 8:
		return "http POST " + binding + " routing_key=" + g.key() + g.pick("", " arguments={h=1}")
	case 9:
		return "http " + g.pick(
			"GET "+binding,
			"GET "+exchange+"/bindings/source",
			"GET "+exchange+"/bindings/destination",
			"DELETE "+binding+"/"+g.key(),
			"GET "+exchange+"?columns=name,type,durable,auto_delete,arguments,policy",
		)
	case 10:
		if g.with["delete"] {
			return "http DELETE " + g.pick(queue, exchange) + g.pick("", "?if-unused=true")
		}
	}
	return "http DELETE " + queue + "/contents"
}
