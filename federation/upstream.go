package federation

import (
	"fmt"
	"maps"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
)

// Components of the parameters that define upstreams, and the policy keys that refer to them.
const (
	componentUpstream = "federation-upstream"
	componentSet      = "federation-upstream-set"

	keyUpstream = "federation-upstream"
	keySet      = "federation-upstream-set"
	keyPattern  = "federation-upstream-pattern"

	allUpstreams = "all" // predefined set of all upstreams
)

const leastDelay = 100 * time.Millisecond

// An upstream is the source of messages for one exchange or queue.
type upstream struct {
	Name            string
	URIs            []string
	Author          parameter.Author // of the URIs
	Exchange, Queue string           // names at the upstream
	ConsumerTag     string
	Selector        string // as it is written; "": none
	Prefetch        int
	Delay           time.Duration // pause between attempts to connect
	MaxHops         int64
	Expires, TTL    int64 // of the queue there and of its messages, in milliseconds; 0: none
	TrustUser       bool
	Ack             link.AckMode
	HAPolicy        string // of the queue there; "": none
	QueueType       string
	KeepAll         bool // keep the objects there when the link is removed

	Missing string // error text if a policy names an upstream that does not exist or may not be used, else ""
}

// patternSteps is the budget of an upstream pattern for one name. The links of all vhosts wait for it.
const patternSteps = 50_000

// patterns holds the results of a vhost's upstream patterns while its links are listed, so that a pattern is not
// matched again for each queue and exchange.
type patterns map[string][]patternMatch

// A patternMatch is an upstream that a pattern has not ruled out.
type patternMatch struct {
	name    string
	givenUp bool
}

func (known patterns) matching(v *broker.VHost, source string) []patternMatch {
	found, ok := known[source]
	if ok {
		return found
	}
	re, err := pattern.Compile(source)
	for _, p := range v.Parameters(componentUpstream) {
		budget := pattern.NewBudget(patternSteps)
		if err == nil && re.MatchWithin(p.Name, budget) || budget.Spent() {
			found = append(found, patternMatch{p.Name, budget.Spent()})
		}
	}
	known[source] = found
	return found
}

// upstreams returns the upstreams that a policy's definition names for the exchange or queue called name, including
// those that do not exist.
func upstreams(v *broker.VHost, definition map[string]any, name string, known patterns) (out []upstream) {
	var setAuthor parameter.Author
	add := func(own map[string]any, upstream string) {
		p, ok := v.Parameter(componentUpstream, upstream)
		shared, _ := p.Value.(map[string]any)
		u := newUpstream(upstream, name, own, shared)
		u.Author = p.Author
		if !ok {
			u.Missing = missing(componentUpstream, upstream)
		} else if err := setAuthor.CheckOverride(own, shared, p.Author); err != nil {
			u.Missing = err.Error() // the upstream has changed since the API has checked the set
		}
		out = append(out, u)
	}
	if s, ok := definition[keyUpstream].(string); ok {
		add(nil, s)
		return out
	}
	if s, ok := definition[keyPattern].(string); ok {
		for _, m := range known.matching(v, s) {
			add(nil, m.name)
			if m.givenUp {
				out[len(out)-1].Missing = keyPattern + " takes too many steps for the name of this upstream"
			}
		}
		return out
	}
	set, ok := definition[keySet].(string)
	if !ok {
		return nil
	}
	if set == allUpstreams {
		for _, p := range v.Parameters(componentUpstream) {
			add(nil, p.Name)
		}
		return out
	}
	p, ok := v.Parameter(componentSet, set)
	if !ok {
		u := newUpstream(set, name, nil, nil)
		u.Missing = missing(componentSet, set)
		return []upstream{u}
	}
	setAuthor = p.Author
	members, _ := p.Value.([]any)
	for _, m := range members {
		own, _ := m.(map[string]any)
		upstream, _ := own["upstream"].(string)
		add(own, upstream)
	}
	return out
}

func missing(component, name string) string {
	return fmt.Sprintf("the policy names the %s '%s', which does not exist in this vhost", component, name)
}

// newUpstream combines an upstream's parameter (shared) with the values of a set (own), which take precedence.
func newUpstream(upstreamName, name string, own, shared map[string]any) upstream {
	d := map[string]any{}
	maps.Copy(d, shared)
	maps.Copy(d, own)
	return upstream{
		Name:        upstreamName,
		URIs:        term.Strings(d["uri"]),
		Exchange:    term.Member(d, "exchange", name),
		Queue:       term.Member(d, "queue", name),
		ConsumerTag: term.Member(d, "consumer-tag", "federation-link-"+upstreamName),
		Selector:    term.Member(d, "selector", ""),
		Prefetch:    int(term.Number(d, 1000, "prefetch-count")),
		Delay:       max(leastDelay, time.Duration(term.Number(d, 5, "reconnect-delay")*float64(time.Second))),
		MaxHops:     int64(term.Number(d, 1, "max-hops")),
		Expires:     int64(term.Number(d, 0, "expires")),
		TTL:         int64(term.Number(d, 0, "message-ttl")),
		TrustUser:   term.Member(d, "trust-user-id", false),
		Ack:         link.AckMode(term.Member(d, "ack-mode", string(link.OnConfirm))),
		HAPolicy:    term.Member(d, "ha-policy", ""),
		QueueType:   term.Member(d, "queue-type", "classic"), // not the vhost's default, which may be stream
		KeepAll:     term.Member(d, "resource-cleanup-mode", "default") == "never",
	}
}

// has reports whether one of the upstream's URIs equals uri, ignoring credentials.
func (u *upstream) has(uri *link.URI, vhost string) bool {
	for _, s := range u.URIs {
		p, err := link.ParseURI(s, vhost)
		if err == nil && p.Safe == uri.Safe && p.Host == uri.Host && p.Port == uri.Port {
			return true
		}
	}
	return false
}
