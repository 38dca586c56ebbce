// Package mqttsession says how the sessions of MQTT appear among the definitions: the names of their queues, and the
// keys and arguments of their bindings. The protocol writes these definitions. The operators' views read them, and a
// migration writes them too.
package mqttsession

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// SharePrefix begins the filter of a shared subscription. No client id begins with it.
const SharePrefix = exchange.SharePrefix

// suffixes end the names of a session's queues, by QoS. The queue for QoS 1 also serves QoS 2.
var suffixes = [...]string{"qos0", "qos1"}

// QueueName returns the name of a session's queue for the QoS 0 or 1.
func QueueName(clientID string, qos uint8) string {
	return exchange.SessionQueuePrefix + clientID + suffixes[qos]
}

// ParseQueueName is the reverse of QueueName. ok is false for any other queue, also for that of a share group.
func ParseQueueName(name string) (clientID string, qos uint8, ok bool) {
	rest, ok := strings.CutPrefix(name, exchange.SessionQueuePrefix)
	if ok && !strings.HasPrefix(rest, SharePrefix) {
		for qos, suffix := range suffixes {
			if id, ok := strings.CutSuffix(rest, suffix); ok && id != "" {
				return id, uint8(qos), true
			}
		}
	}
	return "", 0, false
}

// ParseGroupQueue returns the name and the topic filter of the share group whose queue has a name.
func ParseGroupQueue(name string) (group, filter string, ok bool) {
	rest, ok := strings.CutPrefix(name, exchange.SessionQueuePrefix+SharePrefix)
	if !ok {
		return "", "", false
	}
	return strings.Cut(rest, "/")
}

var (
	filterToKey = strings.NewReplacer("/", ".", "+", "*")
	keyToFilter = strings.NewReplacer(".", "/", "*", "+")
)

// BindingKey returns the binding key of a filter.
func BindingKey(filter string) string { return filterToKey.Replace(Routed(filter)) }

// VariedLevels is the number of a topic's levels with dots for which routing tries both forms in all combinations: one
// word, which + matches, and several words. All further such levels take the form of the last of these.
const VariedLevels = 4

// Routed returns the filter by which a subscription is bound. That is nearly always filter itself. A filter that could
// need both forms beyond VariedLevels ends early with #, so that it misses no topic.
func Routed(filter string) string {
	varied, wildcard, at := 0, false, 0
	for level := range strings.SplitSeq(filter, "/") {
		if level == "+" || strings.Contains(level, ".") {
			varied++
			if varied > VariedLevels && wildcard != (level == "+") {
				return filter[:at] + "#"
			}
			wildcard = level == "+"
		}
		at += len(level) + 1
	}
	return filter
}

// A Subscription is a filter with its options.
type Subscription struct {
	Filter                     string
	QoS                        uint8
	NoLocal, RetainAsPublished bool
	ID                         uint32 // Subscription Identifier; 0: none
}

// The arguments of a subscription's binding. Each is left out if the key and the queue tell its value.
const (
	argFilter            = "x-mqtt-filter"
	argQoS               = "x-mqtt-qos"
	argNoLocal           = "x-mqtt-no-local"
	argRetainAsPublished = "x-mqtt-retain-as-published"
	argID                = "x-mqtt-subscription-id"
)

// idMax is the highest Subscription Identifier.
const idMax = 1<<28 - 1

// Args returns the arguments of the binding of s, which is not shared.
func (s Subscription) Args() (args amqp.Table) {
	add := func(needed bool, name string, value any) {
		if needed {
			args = append(args, amqp.Field{Name: name, Value: value})
		}
	}
	add(strings.ContainsAny(s.Filter, ".*"), argFilter, s.Filter)
	add(s.QoS == 2, argQoS, int32(2))
	add(s.NoLocal, argNoLocal, true)
	add(s.RetainAsPublished, argRetainAsPublished, true)
	add(s.ID != 0, argID, int32(s.ID))
	return args
}

// Parse returns the subscription that a binding of a session's queue for the QoS 0 or 1 stands for. It ignores unknown
// arguments, and does not check the wildcards. ok is false if no SUBSCRIBE can have made the binding: a shared
// subscription has a queue of its own.
func Parse(key string, args amqp.Table, qos uint8) (s Subscription, ok bool) {
	s = Subscription{Filter: keyToFilter.Replace(key), QoS: qos}
	for _, f := range args {
		number, _ := amqp.Int(f.Value)
		switch {
		case f.Name == argFilter:
			s.Filter, _ = f.Value.(string)
		case f.Name == argQoS && number == 2 && qos == 1:
			s.QoS = 2
		case f.Name == argNoLocal:
			s.NoLocal = f.Value == true
		case f.Name == argRetainAsPublished:
			s.RetainAsPublished = f.Value == true
		case f.Name == argID && number > 0 && number <= idMax:
			s.ID = uint32(number)
		}
	}
	return s, s.Filter != "" && BindingKey(s.Filter) == key && !strings.HasPrefix(s.Filter, SharePrefix)
}
