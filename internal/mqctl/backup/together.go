package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
)

// This file says what belongs together. A backup or a restore of some queues takes all of that along.

// topicsOf returns the partitions of each super stream, which is a topic for Kafka's clients.
func topicsOf(doc *definitions.Document) map[name][]name {
	topics := map[name][]name{}
	for _, x := range doc.Exchanges {
		if x.Arguments["x-super-stream"] == true {
			topics[name{x.VHost, x.Name}] = nil
		}
	}
	for _, b := range doc.Bindings {
		topic := name{b.VHost, b.Source}
		if partitions, ok := topics[topic]; ok && b.DestinationType == "queue" {
			topics[topic] = append(partitions, name{b.VHost, b.Destination})
		}
	}
	return topics
}

// sessionQueues returns the names of both queues of the MQTT session that has a queue; nil for any other queue.
func sessionQueues(queue string) []string {
	if id, _, ok := mqttsession.ParseQueueName(queue); ok {
		return []string{mqttsession.QueueName(id, 0), mqttsession.QueueName(id, 1)}
	}
	return nil
}

// scheduled is the exchange whose delayed messages may be for any queue.
const scheduled = "amq.scheduled"

// serves reports whether the log of an exchange may have offsets, entries or delayed messages for the queues of doc.
func serves(doc *definitions.Document, log wire.Owner) bool {
	if log.Kind == catalog.KindDelayed && log.Name != scheduled {
		return slices.ContainsFunc(doc.Bindings, func(b definitions.Binding) bool {
			return b.VHost == log.VHost && b.Source == log.Name && b.DestinationType == "queue"
		})
	}
	return slices.ContainsFunc(doc.Queues, func(q definitions.Queue) bool {
		isStream := q.Type == "stream" || q.Arguments["x-queue-type"] == "stream"
		return q.VHost == log.VHost && (log.Kind == catalog.KindDelayed ||
			log.HasOffsets() && isStream || log.Kind == wire.KindMQTT && sessionQueues(q.Name) != nil)
	})
}

// chooseQueues reduces s.doc, which has one vhost, to what RestoreOptions.Queues names. A name is that of a queue, or
// else of a topic, or else of an exchange whose log can be merged.
func (s *restoration) chooseQueues(m *Manifest, vhost string) error {
	o, doc, topics := &s.options, s.doc, topicsOf(s.doc)
	saved, chosen := map[string]bool{}, map[string]bool{}
	for _, q := range doc.Queues {
		saved[q.Name] = true
	}
	s.namedExchanges = map[string]bool{}
	for _, wanted := range o.Queues {
		isLog := func(l *Log) bool { return l.VHost == o.VHost && l.Name == wanted && l.CanMerge() }
		switch partitions := topics[name{vhost, wanted}]; {
		case saved[wanted]:
			chosen[wanted] = true
			for _, other := range sessionQueues(wanted) {
				chosen[other] = chosen[other] || o.As == ""
			}
		case partitions != nil:
			for _, p := range partitions {
				chosen[p.name] = true
			}
		case o.As == "" && slices.ContainsFunc(m.Logs, isLog):
			s.namedExchanges[wanted] = true
		default:
			return scopeError(fmt.Sprintf("the backup has no queue '%s' in vhost '%s'", wanted, o.VHost))
		}
	}
	keepQueues(doc, func(q *definitions.Queue) bool { return chosen[q.Name] })
	if o.As != "" {
		s.rename(o.Queues[0], o.As, !saved[o.Queues[0]])
		if sessionQueues(o.Queues[0]) != nil {
			s.skip("the subscriptions and the other queue of the session: a copy has only the messages")
		}
	} else {
		s.skipOtherPartitions(topics, chosen)
	}
	keepOnlyQueues(doc, s.namedExchanges)
	return nil
}

// skipOtherPartitions names the partitions that are not chosen, although another partition of their topic is.
func (s *restoration) skipOtherPartitions(topics map[name][]name, chosen map[string]bool) {
	for _, topic := range slices.SortedFunc(maps.Keys(topics), compareNames) {
		all := topics[topic]
		others := slices.DeleteFunc(slices.Clone(all), func(p name) bool { return chosen[p.name] })
		if len(others) > 0 && len(others) < len(all) {
			s.skip("partitions of topic '%s' in vhost '%s' (%d), such as '%s': name the topic to get them",
				topic.name, topic.vhost, len(others), others[0].name)
		}
	}
}

// skipRests completes the queues that are left out because they exist. The other queue of a session is left out too, or
// a new session would get the old one's filters. A topic gets its missing partitions, but does not become the old one.
func (s *restoration) skipRests(existing map[wire.Owner]bool) {
	for _, q := range s.doc.Queues {
		own := queueOwner(name{q.VHost, q.Name})
		exists := func(other string) bool { return existing[queueOwner(name{q.VHost, other})] }
		if !existing[own] && slices.ContainsFunc(sessionQueues(q.Name), exists) {
			existing[own] = true
			s.skip("%s: its session exists", own)
		}
	}
	topics := topicsOf(s.doc)
	for _, topic := range slices.SortedFunc(maps.Keys(topics), compareNames) {
		all := topics[topic]
		missing := slices.DeleteFunc(slices.Clone(all), func(p name) bool { return existing[queueOwner(p)] })
		if len(missing) > 0 && len(missing) < len(all) {
			s.skip("a part of topic '%s' in vhost '%s': it exists, and gets only its missing partitions (%d). "+
				"The others keep their records and offsets", topic.name, topic.vhost, len(missing))
		}
	}
}

func compareNames(a, b name) int {
	return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.name, b.name))
}

// rename gives the only queue or topic of s.doc another name. The copy must not get the messages of the original, by a
// binding or by one of its other names.
func (s *restoration) rename(from, to string, isTopic bool) {
	s.newNames = map[string]string{}
	for i := range s.doc.Queues {
		q := &s.doc.Queues[i]
		old := q.Name
		q.Name, q.Aliases, q.FormerNames, q.NameGenerations = to, nil, nil, nil
		if isTopic {
			q.Name += "-" + strings.TrimPrefix(old, from+"-")
		}
		s.newNames[old] = q.Name
	}
	keep(&s.doc.Bindings, func(b *definitions.Binding) bool {
		toPartition := isTopic && b.Source == from && b.DestinationType == "queue"
		b.Source, b.Destination = to, s.newNames[b.Destination]
		return toPartition
	})
	keep(&s.doc.Exchanges, func(x *definitions.Exchange) bool {
		wanted := isTopic && x.Name == from
		x.Name = to
		return wanted
	})
}

// skipUnrelated names the contents of an exchange's log that a restore of some queues leaves out.
func (s *restoration) skipUnrelated(l *RestoredLog) {
	isRestored := func(x definitions.Exchange) bool { return x.VHost == l.VHost && x.Name == l.Name }
	switch {
	case l.Messages > 0 && l.CanMerge():
		s.skip("messages of %s (%d): name the exchange to get them", l.Owner, l.Messages)
	case l.Messages > 0:
		s.skip("messages of %s (%d): only a restore of the vhost has them", l.Owner, l.Messages)
	case len(l.Blocks) > 0 && slices.ContainsFunc(s.doc.Exchanges, isRestored):
		s.skip("the ids of %s: only a restore of the vhost has them", l.Owner)
	}
}
