package migrate

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/mqttsession"
)

// RabbitMQ's sessions of MQTT have the same queues and binding keys as Warren's. Only the options of the subscriptions
// of MQTT 5 have another form. RabbitMQ 4.1 and later keep the options in a table among the binding's arguments.
// Earlier versions keep an Erlang record there, which neither the API nor an export shows. But the properties_key of a
// binding ends with a hash of all its arguments, and there are few enough options to try them all.

const (
	argBindingKey = "x-binding-key" // marks a subscription of MQTT 5
	argOptions    = "x-mqtt-subscription-opts"

	// willQueuePrefix begins the name of a queue in which RabbitMQ keeps a will during its delay. Such a queue is not
	// migrated: its will would be published although the client has returned, because Warren keeps wills elsewhere.
	willQueuePrefix = "mqtt-will-"

	// triedIDMax is the highest Subscription Identifier that is tried. Each is 12 hashes, and so a chance of 12 in 2³²
	// to find wrong options.
	triedIDMax = 1<<16 - 1
)

// isWillQueue reports whether RabbitMQ's plugin has made a queue for a will.
func isWillQueue(name string, arguments any) bool {
	args, _ := arguments.(object)
	return strings.HasPrefix(name, willQueuePrefix) && args["x-dead-letter-routing-key"] != nil
}

// A bindingID identifies a subscription's binding at the old broker.
type bindingID struct{ VHost, Source, Destination, Key string }

func bindingIDOf(e object) bindingID {
	text := func(name string) string { return fmt.Sprint(e[name]) }
	return bindingID{text("vhost"), text("source"), text("destination"), text("routing_key")}
}

// translateSessions gives the subscriptions in the old broker's definitions Warren's form. It removes the bindings that
// never were working subscriptions.
func (m *Migration) translateSessions(ctx context.Context, old object) error {
	var kept []any
	var shared, unknown tally
	hidden := make(map[bindingID]object)
	for _, e := range entries(old, "bindings") {
		at := bindingIDOf(e)
		clientID, qos, ok := mqttsession.ParseQueueName(at.Destination)
		args, _ := e["arguments"].(object)
		switch options, shown := args[argOptions].(object); {
		case !ok || e["destination_type"] != "queue" || m.VHost != "" && at.VHost != m.VHost:
		case strings.HasPrefix(at.Key, mqttsession.BindingKey(mqttsession.SharePrefix)):
			shared.add(clientID, at)
			continue
		case shown:
			e["arguments"] = argumentsOf(shownOptions(options, qos))
		case args[argBindingKey] != nil && len(args) == 1:
			hidden[at] = e
		}
		kept = append(kept, e)
	}
	old["bindings"] = kept
	if err := m.findOptions(ctx, hidden, &unknown); err != nil {
		return err
	}
	shared.say(m, "not taken: RabbitMQ has no shared subscriptions, and has delivered nothing for them. "+
		"The clients must subscribe again")
	unknown.say(m, "taken without No Local, Retain As Published and the identifier, which RabbitMQ does not show")
	return nil
}

// findOptions replaces the arguments of the bindings whose options the old broker does not show.
func (m *Migration) findOptions(ctx context.Context, hidden map[bindingID]object, unknown *tally) error {
	if len(hidden) == 0 {
		return nil
	}
	var all []object
	if err := m.Old.API.Get(ctx, "/bindings", &all); err != nil {
		return fmt.Errorf("%s: %w", m.Old.Name, err)
	}
	type result struct {
		options mqttsession.Subscription
		found   bool
	}
	results := make(map[string]result) // by properties_key, since many clients have the same subscriptions
	for _, listed := range all {
		at := bindingIDOf(listed)
		e := hidden[at]
		if args, _ := listed["arguments"].(object); e == nil || args[argBindingKey] == nil {
			continue
		}
		clientID, qos, _ := mqttsession.ParseQueueName(at.Destination)
		propertiesKey := fmt.Sprint(listed["properties_key"])
		r, known := results[propertiesKey]
		if !known {
			r.options, r.found = optionsByHash(at.Key, qos, propertiesKey)
			results[propertiesKey] = r
		}
		if !r.found {
			unknown.add(clientID, at)
		}
		e["arguments"] = argumentsOf(r.options)
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// shownOptions returns the options in the argument argOptions. The result has no filter.
func shownOptions(options object, qos uint8) mqttsession.Subscription {
	s := mqttsession.Subscription{QoS: qos}
	s.NoLocal, s.RetainAsPublished = options["no-local"] == true, options["retain-as-published"] == true
	id, _ := json.Marshal(options["id"]) // of any type of number
	json.Unmarshal(id, &s.ID)
	return s
}

// argumentsOf returns the arguments of a subscription's binding, as they are in decoded definitions.
func argumentsOf(s mqttsession.Subscription) object {
	args := object{}
	for _, f := range s.Args() {
		args[f.Name] = f.Value
	}
	return args
}

// optionsByHash returns the options of the binding with a key and a properties_key. The result has no filter.
func optionsByHash(key string, qos uint8, propertiesKey string) (s mqttsession.Subscription, found bool) {
	sum, _ := base64.RawURLEncoding.DecodeString(propertiesKey[strings.LastIndexByte(propertiesKey, '~')+1:])
	if len(sum) != 4 {
		return s, false
	}
	// The arguments are [{mqtt_subscription_opts, QoS, NoLocal, RetainAsPublished, RetainHandling, ID},
	// {<<"x-binding-key">>, longstr, Key}].
	want := erlangHash(binary.BigEndian.Uint32(sum))
	var candidates [12]mqttsession.Subscription
	var beforeID [len(candidates)]erlangHash
	for i := range candidates {
		c := mqttsession.Subscription{QoS: qos, NoLocal: i&1 != 0, RetainAsPublished: i&2 != 0}
		candidates[i], beforeID[i] = c, erlangHash(0).tuple(6).atom("mqtt_subscription_opts").integer(uint32(qos)).
			atom(fmt.Sprint(c.NoLocal)).atom(fmt.Sprint(c.RetainAsPublished)).integer(uint32(i>>2))
	}
	for id := range uint32(triedIDMax + 1) {
		for i, h := range beforeID {
			if id == 0 {
				h = h.atom("undefined")
			} else {
				h = h.integer(id)
			}
			if h.tuple(3).binary(argBindingKey).atom("longstr").binary(key).endOfList() == want {
				candidates[i].ID = id
				return candidates[i], true
			}
		}
	}
	return s, false
}

// A tally counts the subscriptions about which there is the same to say. There may be one for each of many devices.
type tally struct {
	first string
	n     int
}

func (t *tally) add(clientID string, at bindingID) {
	if t.n == 0 {
		t.first = fmt.Sprintf("subscription '%s' of MQTT client '%s' in vhost '%s'", at.Key, clientID, at.VHost)
	}
	t.n++
}

func (t *tally) say(m *Migration, what string) {
	if t.n > 1 {
		m.Say("%s, and %d more: %s", t.first, t.n-1, what)
	} else if t.n == 1 {
		m.Say("%s: %s", t.first, what)
	}
}

// A sessionCount sums up the queues of MQTT sessions, for a report that need not have a line for each device.
type sessionCount struct{ persistent, temporary, messages int64 }

// add counts q, and reports whether q belongs to a session.
func (c *sessionCount) add(q *queue) bool {
	_, _, ok := mqttsession.ParseQueueName(q.Name)
	if ok && q.Exclusive {
		c.temporary++
	} else if ok {
		c.persistent, c.messages = c.persistent+1, c.messages+q.Messages
	}
	return ok
}

func (c *sessionCount) say(m *Migration) {
	if c.persistent+c.temporary > 0 {
		m.Say("MQTT sessions: %d queues with %d messages to move; %d queues end with their connections, and stay",
			c.persistent, c.messages, c.temporary)
	}
}
