package diagnosis

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

const ignoreExchangeHint = " If this is intended, add the exchange to the setting warren.doctor.ignored_exchanges."

// checkDelayedExchanges looks for exchanges that drop due messages. The publishers have had their confirms by then.
func (p *pass) checkDelayedExchanges(v *broker.VHost) {
	for x := range v.Table().Exchanges() {
		if v.DelayQueue(x.Name) == nil {
			continue
		}
		dropped, _ := v.DelayedDropped(x.Name)
		n, since := p.rises(subject{unroutable, v.Name, x.Name, "due"}, uint64(dropped))
		if n == 0 || p.ignoresExchange(x.Name) {
			continue
		}
		f := Finding{
			VHost: v.Name, Exchange: x.Name,
			Problem: fmt.Sprintf("Exchange '%s' in vhost '%s' has dropped %s in the last %s.",
				x.Name, v.Name, counted(n, "delayed message"), p.spanSince(since)),
			Cause: "When these messages were due, no binding matched or their queue was full. The log has the reason.",
			notes: illustrate(v, x.Name, nil),
			Remedy: "Bind a queue that has room, correct the routing key, or give the exchange an alternate exchange." +
				ignoreExchangeHint,
			Commands: []string{mqctlIn(v.Name, "list_bindings")},
		}
		if x.Name == broker.Scheduled { // it has no bindings, and cannot get any
			f.Cause = "These messages had a delivery time of AMQP 1.0. When they were due, their own exchange had no " +
				"matching binding, or their queue was full or gone. The log has the reason."
			f.Remedy = "Keep the queues until their messages are due, and give them room." + ignoreExchangeHint
			f.notes = nil
		}
		p.report(unroutable, since, f)
	}
}

// checkExchanges looks for exchanges that drop unroutable messages.
func (p *pass) checkExchanges(v *broker.VHost) {
	for _, u := range v.Totals.Unroutable() {
		name := cmp.Or(u.Exchange, "amq.default")
		s := subject{check: unroutable, vhost: v.Name, name: name}
		n, since := p.rises(s, uint64(u.Dropped))
		r, remembered := p.next[s]
		if remembered && u.Publisher.Connection != "" { // a sample is taken only once
			r.sample = new(u)
			p.next[s] = r
		}
		if n == 0 || p.ignoresExchange(name) {
			continue
		}
		f := Finding{
			VHost: v.Name, Exchange: name,
			Problem: fmt.Sprintf("Exchange '%s' in vhost '%s' has dropped %s as unroutable in the last %s.",
				name, v.Name, counted(n, "message"), p.spanSince(since)),
			Cause: "No binding matched these messages, and their publisher did not set the flag mandatory.",
			notes: illustrate(v, u.Exchange, r.sample),
			Remedy: "Bind a queue, correct the routing key, or give the exchange an alternate exchange." +
				ignoreExchangeHint,
			Commands: []string{mqctlIn(v.Name, "list_bindings")},
		}
		if u.Exchange == "amq.topic" {
			f.Cause += " A topic of JMS drops its messages too while it has no subscriber."
		}
		if u.Exchange == "" {
			f.Cause = "No queue had the name in the routing key, and the publisher did not set the flag mandatory."
			f.Remedy = "Declare the queue, or correct the routing key. Replies to clients that have gone end here " +
				"too. If this is intended, add amq.default to the setting warren.doctor.ignored_exchanges."
			f.Commands = []string{mqctlIn(v.Name, "list_queues")}
		}
		p.report(unroutable, since, f)
	}
}

// illustrate describes a dropped message, which may be nil, and the binding keys that the message has missed.
func illustrate(v *broker.VHost, exchange string, sample *totals.Unroutable) []note {
	seesBindings := func(r *rest.Request) bool { return r.CanRead(v.Name) }
	var bindings []note
	keys, byKey := bindingKeys(v, exchange)
	if byKey {
		bindings = []note{{describeBindings(keys), seesBindings}}
	}
	if sample == nil {
		return bindings
	}
	owner := sample.Publisher.User
	publisher := describeClient(sample.Publisher.Client, owner, sample.Publisher.Connection)
	// No permission lets a user read a dropped message. So its routing key is only for the publisher's user, and for
	// administrators, who can trace messages. The most similar binding key would give the routing key away too.
	seesKey := func(r *rest.Request) bool { return r.User.HasTag("administrator") || r.User.UserName == owner }
	notes := []note{
		{fmt.Sprintf("For example, %s has published such a message.", publisher),
			func(r *rest.Request) bool { return r.CanSeeClientsOf(owner) }},
		{fmt.Sprintf("Its routing key is '%s'.", sample.RoutingKey), seesKey},
	}
	notes = append(notes, bindings...)
	if len(keys) <= namesMax {
		return notes
	}
	closest := slices.MaxFunc(keys, func(a, b string) int {
		return cmp.Compare(similarity(a, sample.RoutingKey), similarity(b, sample.RoutingKey))
	})
	if similarity(closest, sample.RoutingKey) == 0 {
		return notes
	}
	return append(notes, note{fmt.Sprintf("The binding key closest to the routing key is '%s'.", closest),
		func(r *rest.Request) bool { return seesKey(r) && seesBindings(r) }})
}

// similarity returns how many bytes two keys have in common at their start and their end. That finds a typing error as
// an edit distance would, but in linear time: tenants choose the number and the length of the keys.
func similarity(a, b string) int {
	shorter := min(len(a), len(b))
	start, end := 0, 0
	for start < shorter && a[start] == b[start] {
		start++
	}
	for start+end < shorter && a[len(a)-1-end] == b[len(b)-1-end] {
		end++
	}
	return start + end
}

// bindingKeysMax limits the bindings of an exchange that a pass reads.
const bindingKeysMax = 100

// bindingKeys returns some binding keys of an exchange, sorted. byKey is false unless the exchange routes by such keys.
func bindingKeys(v *broker.VHost, exchange string) (keys []string, byKey bool) {
	table := v.Table()
	x, exists := table.Exchange(exchange)
	if exchange == "" || !exists || x.RoutingType() != "direct" && x.RoutingType() != "topic" {
		return nil, false
	}
	for b := range table.BindingsFrom(exchange) {
		keys = append(keys, b.Key)
		if len(keys) == bindingKeysMax {
			break
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), true
}

// describeBindings lists a few binding keys, so that a typing error stands out.
func describeBindings(keys []string) string {
	var names []string
	for _, key := range keys[:min(len(keys), namesMax)] {
		names = append(names, "'"+key+"'")
	}
	switch {
	case len(keys) > namesMax:
		return "The exchange's binding keys include " + listedAll(names) + "."
	case len(keys) > 0:
		return "The exchange has bindings for " + listedAll(names) + "."
	}
	return "The exchange has no bindings."
}
