package backup

import (
	"regexp"
	"slices"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// This file reduces definitions to those that a backup or a restore covers.

// A name identifies a queue, or an exchange.
type name struct{ vhost, name string }

func nameOf(o wire.Owner) name { return name{o.VHost, o.Name} }

// keep removes the entries for which wanted is false. wanted may change an entry.
func keep[E any](list *[]E, wanted func(*E) bool) {
	kept := (*list)[:0]
	for _, e := range *list {
		if wanted(&e) {
			kept = append(kept, e)
		}
	}
	*list = kept
}

// vhostFields calls f with the vhost of each entry that has a vhost. It removes the entries for which f is false.
func vhostFields(doc *definitions.Document, f func(vhost *string) bool) {
	keep(&doc.VHosts, func(e *definitions.VHost) bool { return f(&e.Name) })
	keep(&doc.Permissions, func(e *definitions.Permission) bool { return f(&e.VHost) })
	keep(&doc.TopicPermissions, func(e *definitions.TopicPermission) bool { return f(&e.VHost) })
	keep(&doc.AccessKeys, func(e *definitions.AccessKey) bool { return f(&e.VHost) })
	keep(&doc.Parameters, func(e *definitions.Parameter) bool { return f(&e.VHost) })
	keep(&doc.Policies, func(e *definitions.Policy) bool { return f(&e.VHost) })
	keep(&doc.Queues, func(e *definitions.Queue) bool { return f(&e.VHost) })
	keep(&doc.Exchanges, func(e *definitions.Exchange) bool { return f(&e.VHost) })
	keep(&doc.Bindings, func(e *definitions.Binding) bool { return f(&e.VHost) })
}

// keepVHost reduces doc to one vhost, and gives that vhost the name to.
func keepVHost(doc *definitions.Document, vhost, to string) {
	doc.Users, doc.GlobalParameters = nil, nil
	if to != vhost { // the secret of a key is bound to its vhost
		doc.AccessKeys = nil
	}
	vhostFields(doc, func(field *string) bool {
		wanted := *field == vhost
		*field = to
		return wanted
	})
}

// keepQueues removes the other queues, with their bindings. It returns the names of the remaining queues.
func keepQueues(doc *definitions.Document, wanted func(*definitions.Queue) bool) map[name]bool {
	keep(&doc.Queues, wanted)
	kept := map[name]bool{}
	for _, q := range doc.Queues {
		kept[name{q.VHost, q.Name}] = true
	}
	keep(&doc.Bindings, func(b *definitions.Binding) bool {
		return b.DestinationType != "queue" || kept[name{b.VHost, b.Destination}]
	})
	return kept
}

// keepDurable removes what a restart of all nodes would remove.
func keepDurable(doc *definitions.Document) {
	keepQueues(doc, func(q *definitions.Queue) bool { return q.Durable })
	transient := map[name]bool{}
	keep(&doc.Exchanges, func(x *definitions.Exchange) bool {
		transient[name{x.VHost, x.Name}] = !x.Durable
		return x.Durable
	})
	keep(&doc.Bindings, func(b *definitions.Binding) bool {
		toTransient := b.DestinationType != "queue" && transient[name{b.VHost, b.Destination}]
		return !transient[name{b.VHost, b.Source}] && !toTransient
	})
}

// streamsOf returns the streams of a subscription; nil for another queue. topics is the result of topicsOf.
func streamsOf(q *definitions.Queue, topics map[name][]name) []name {
	text, ok := q.Arguments["x-subscribe"].(string)
	if !ok {
		return nil
	}
	return append(slices.Clip(topics[name{q.VHost, text}]), name{q.VHost, text})
}

// keepMatching removes the queues whose names do not match. The partitions of a matching topic stay, and so do the
// stream of a remaining subscription and both queues of an MQTT session.
func keepMatching(doc *definitions.Document, pattern *regexp.Regexp) {
	needed, topics := map[name]bool{}, topicsOf(doc)
	for topic, partitions := range topics {
		for _, p := range partitions {
			needed[p] = needed[p] || pattern.MatchString(topic.name)
		}
	}
	for i, q := range doc.Queues {
		if !pattern.MatchString(q.Name) {
			continue
		}
		for _, stream := range streamsOf(&doc.Queues[i], topics) {
			needed[stream] = true
		}
		for _, other := range sessionQueues(q.Name) {
			needed[name{q.VHost, other}] = true
		}
	}
	keepQueues(doc, func(q *definitions.Queue) bool {
		return pattern.MatchString(q.Name) || needed[name{q.VHost, q.Name}]
	})
}

// keepOnlyQueues removes all but the queues, their vhost, their bindings, the exchanges of these bindings, and the
// exchanges with some names.
func keepOnlyQueues(doc *definitions.Document, exchanges map[string]bool) {
	doc.Permissions, doc.TopicPermissions, doc.AccessKeys, doc.Parameters, doc.Policies = nil, nil, nil, nil, nil
	sources := map[name]bool{}
	keep(&doc.Bindings, func(b *definitions.Binding) bool {
		toQueue := b.DestinationType == "queue"
		if toQueue {
			sources[name{b.VHost, b.Source}] = true
		}
		return toQueue
	})
	keep(&doc.Exchanges, func(x *definitions.Exchange) bool {
		return sources[name{x.VHost, x.Name}] || exchanges[x.Name]
	})
}

// removeLinks removes shovels and federation upstreams, and returns their number. Without upstreams, policies and
// upstream sets start no link.
func removeLinks(doc *definitions.Document) (links int) {
	keep(&doc.Parameters, func(p *definitions.Parameter) bool {
		if parameter.IsLink(p.Component) {
			links++
		}
		return !parameter.HasAuthor(p.Component)
	})
	return links
}
