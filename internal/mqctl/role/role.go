// Package role translates roles, such as "a consumer of the topic orders", into RabbitMQ's permissions, and
// permissions back into words. mqctl uses it. The broker knows no roles, so exports, backups and RabbitMQ's tools see
// only ordinary permissions.
//
// A role's expression is a list of anchored alternatives, one for each name. So two roles are joined by joining their
// lists, and Explain recognises each alternative by its form. A role only ever adds rights.
package role

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Names lists the roles.
var Names = []string{"app", "producer", "consumer", "device", "monitor", "admin"}

// A Role is one of Names, with the objects that it is about.
type Role struct {
	Name                              string
	Topics, Groups, Queues, Exchanges []string // the Topics of a device are filters of MQTT
	ClientID                          string   // of a device; "": the user's name
	ReadOnly                          bool     // a device may not publish
}

// The names that permissions use for what clients do not name themselves.
const (
	DefaultExchange = "amq.default"
	MQTTExchange    = "amq.topic"
	sessionPrefix   = "mqtt-subscription-"
)

// SessionQueue returns the name of the queue of an MQTT session, for QoS 0 or 1.
func SessionQueue(clientID string, qos int) string {
	return fmt.Sprint(sessionPrefix, clientID, "qos", qos)
}

// SharedQueue returns the queue of a shared subscription of MQTT, and the filter in it. For any other filter the queue
// is "".
func SharedQueue(filter string) (queue, inner string) {
	if parts := strings.SplitN(filter, "/", 3); len(parts) == 3 && parts[0] == "$share" {
		return sessionPrefix + filter, parts[2]
	}
	return "", filter
}

// The ends of the alternatives for a topic with its partitions, and for the queues of a session. A topic with
// more than 1,000 partitions is rarer than a name that ends with a year.
const (
	topicEnd   = `(-\d{1,3})?$`
	sessionEnd = `qos[01]$`
	// singleEnd is for a topic with one partition. With topicEnd the retries of the group G would cover those of G-1.
	singleEnd = `(-0)?$`
)

// The names of a RocketMQ group's own topics begin with these.
const retryPrefix, deadPrefix = "%RETRY%", "%DLQ%"

var groupWithTopics = regexp.MustCompile(`^[a-zA-Z0-9_%|-]+$`)

// GroupTopics returns the topics for the retries and the dead letters of a consumer group. ok is false if no group of
// RocketMQ can have the name.
func GroupTopics(group string) (retries, dead string, ok bool) {
	return retryPrefix + group, deadPrefix + group, groupWithTopics.MatchString(group)
}

// TopicPattern returns the expression for a topic and its partitions.
func TopicPattern(topic string) string { return "^" + regexp.QuoteMeta(topic) + topicEnd }

const everything = ".*"

// Rights returns what the role gives to a user in one vhost. The error is for the person who has named the role.
func (r Role) Rights(user string) (Rights, error) {
	if err := r.check(); err != nil {
		return Rights{}, err
	}
	names := func(list []string, end string) (expression string) {
		for _, name := range list {
			expression = either(expression, "^"+regexp.QuoteMeta(name)+end)
		}
		return expression
	}
	topics, queues, exchanges := names(r.Topics, topicEnd), names(r.Queues, "$"), names(r.Exchanges, "$")
	var out Rights
	switch r.Name {
	case "admin":
		out.Tags = []string{"administrator"}
		fallthrough
	case "app":
		out.Permission = Permission{everything, everything, everything}
	case "monitor":
		out.Tags = []string{"monitoring"}
	case "producer":
		// Most clients declare a queue before they use it, and that takes configure.
		out.Permission = Permission{Configure: queues, Write: either(topics, exchanges)}
		if queues != "" {
			out.Write = either(out.Write, names([]string{DefaultExchange}, "$"))
			out.Keys = map[string]Permission{DefaultExchange: {Write: queues}}
		}
	case "consumer":
		out.Permission = Permission{Configure: queues, Read: either(topics, queues, exchanges, names(r.Groups, "$"))}
		if exchanges != "" {
			out.Write = queues // to bind them
		}
		for _, group := range r.Groups {
			if retries, dead, ok := GroupTopics(group); ok {
				both := names([]string{retries, dead}, singleEnd)
				out.Configure, out.Write = either(out.Configure, both), either(out.Write, both)
				// Creating a topic binds its stream, and that takes read on its exchange.
				out.Read = either(out.Read, names([]string{retries}, singleEnd), names([]string{dead}, "$"))
			}
		}
	case "device":
		keys, err := r.deviceKeys(user)
		if err != nil {
			return Rights{}, err
		}
		session := names([]string{sessionPrefix + cmp.Or(r.ClientID, user)}, sessionEnd)
		for _, filter := range r.Topics {
			if queue, _ := SharedQueue(filter); queue != "" {
				session = either(session, names([]string{queue}, "$"))
			}
		}
		both := either(names([]string{MQTTExchange}, "$"), session)
		out.Permission = Permission{session, both, both}
		out.Keys = map[string]Permission{MQTTExchange: {Write: keys, Read: keys}}
		if r.ReadOnly {
			out.Write, out.Keys[MQTTExchange] = session, Permission{Read: keys}
		}
	}
	return out, nil
}

// options has the options that each role takes.
var options = map[string][]string{
	"producer": {"--topic", "--queue", "--exchange"},
	"consumer": {"--topic", "--queue", "--group", "--exchange"},
	"device":   {"--topic", "--client-id"},
}

func (r Role) check() error {
	if !slices.Contains(Names, r.Name) {
		return fmt.Errorf("there is no role '%s'; the roles are %s", r.Name, strings.Join(Names, ", "))
	}
	given := [][]string{r.Topics, r.Queues, r.Groups, r.Exchanges, strings.Fields(r.ClientID)}
	for i, option := range []string{"--topic", "--queue", "--group", "--exchange", "--client-id"} {
		if len(given[i]) > 0 && !slices.Contains(options[r.Name], option) {
			return fmt.Errorf("the role %s takes no %s", r.Name, option)
		}
		if slices.Contains(given[i], "") {
			return fmt.Errorf("%s needs a name", option)
		}
	}
	switch {
	case r.ReadOnly && r.Name != "device":
		return errors.New("--read-only is for the role device")
	case r.Name == "producer" && len(r.Topics)+len(r.Queues)+len(r.Exchanges) == 0:
		return errors.New("a producer needs --topic, --queue or --exchange")
	case r.Name == "consumer" && len(r.Topics)+len(r.Queues)+len(r.Groups) == 0:
		return errors.New("a consumer needs --topic or --queue")
	case r.Name == "consumer" && len(r.Exchanges) > 0 && len(r.Queues) == 0:
		return errors.New("a consumer of an exchange needs the --queue that it binds")
	}
	if slices.Contains(r.Exchanges, DefaultExchange) {
		return errors.New(DefaultExchange + " reaches every queue: name the queues with --queue, or use the role app")
	}
	if r.Name == "device" {
		return nil
	}
	for _, name := range slices.Concat(r.Topics, r.Queues, r.Groups) {
		if strings.HasPrefix(name, "amq.") { // permissions do not tell it from the exchange of that name
			return fmt.Errorf("%s is one of the broker's own names; for an exchange use --exchange", name)
		}
	}
	if i := slices.IndexFunc(r.Topics, notTopic.MatchString); i >= 0 {
		return fmt.Errorf("'%s' is not the name of a topic; for MQTT use the role device", r.Topics[i])
	}
	return nil
}

var notTopic = regexp.MustCompile(`[^a-zA-Z0-9._%|-]`)

// The expressions for the wildcards of MQTT. The level of + excludes #, which would widen a subscription.
const (
	oneLevel  = `[^.#]*`
	allLevels = `(\..*)?`
	username  = "{username}"
)

// deviceKeys returns the expression for the routing keys of a device's filters. The user's name becomes the variable,
// which keeps the users pump and pump.2 apart.
func (r Role) deviceKeys(user string) (expression string, err error) {
	if strings.ContainsAny(user, "#+*/") {
		return "", errors.New("the name of a device is a level of its topics, so it cannot contain #, +, * or /")
	}
	filters := r.Topics
	if filters == nil {
		filters = []string{"devices/" + username + "/#"}
	}
	for _, filter := range filters {
		_, filter = SharedQueue(filter)
		if filter == "#" {
			return everything, nil
		}
		stem, open := strings.CutSuffix(filter, "/#")
		levels := strings.Split(stem, "/")
		for i, level := range levels {
			switch {
			case level == "+":
				levels[i] = oneLevel
			case level == user, level == username:
				levels[i] = username
			case strings.ContainsAny(level, "#+*{"):
				return "", fmt.Errorf("'%s' is not a filter of MQTT, such as sensors/+/temperature or sensors/%s/#",
					filter, username)
			default:
				levels[i] = regexp.QuoteMeta(level)
			}
		}
		keys := "^" + strings.Join(levels, `\.`)
		if open {
			keys += allLevels
		}
		expression = either(expression, keys+"$")
	}
	return expression, nil
}
