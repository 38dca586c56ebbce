package kafka

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue"
)

// The settings of a share group. Source: Kafka 4.4's documentation, "Group Configs".
const (
	deadLetterTopic = "errors.deadletterqueue.topic.name"
	offsetReset     = "share.auto.offset.reset"
	deliveryLimit   = "share.delivery.count.limit"
	lockDuration    = "share.record.lock.duration.ms"
)

// A groupSetting describes a setting of groups. The error of check says what a value must be.
type groupSetting struct {
	name, byDefault string
	kind            topicconfig.Type
	check           func(value string) error
}

var groupSettings = []groupSetting{
	{deadLetterTopic, "", topicconfig.String, topic.CheckName},
	{offsetReset, "latest", topicconfig.String, func(v string) error { _, err := startOf(v); return err }},
	{deliveryLimit, "5", topicconfig.Int, between(1, 10_000)},
	{lockDuration, "30000", topicconfig.Int, between(1000, 3_600_000)},
	fixed("errors.deadletterqueue.copy.record.enable", "true", topicconfig.Boolean),
	fixed("share.isolation.level", "read_committed", topicconfig.String),
	fixed("share.renew.acknowledge.enable", "true", topicconfig.Boolean),
}

// fixed returns a setting of which Warren has only one value.
func fixed(name, value string, kind topicconfig.Type) groupSetting {
	return groupSetting{name, value, kind, func(given string) error {
		if given != value {
			return errors.New("in Warren it is always " + value)
		}
		return nil
	}}
}

func between(least, most int64) func(string) error {
	return func(value string) error {
		if n, err := strconv.ParseInt(value, 10, 32); err != nil || n < least || n > most {
			return fmt.Errorf("it must be a number from %d to %d", least, most)
		}
		return nil
	}
}

func findGroupSetting(name string) *groupSetting {
	if i := slices.IndexFunc(groupSettings, func(s groupSetting) bool { return s.name == name }); i >= 0 {
		return &groupSettings[i]
	}
	return nil
}

// valueOf returns the effective value of a group's setting.
func valueOf(own groups.Settings, name string) string {
	return cmp.Or(own[name], findGroupSetting(name).byDefault)
}

// numberOf is valueOf for a number.
func numberOf(own groups.Settings, name string) int64 {
	n, _ := strconv.ParseInt(valueOf(own, name), 10, 64) // it was checked
	return n
}

// byDuration matches the form by_duration:PnDTnHnMnS. Source: KIP-1106.
var byDuration = regexp.MustCompile(
	`^(?i)by_duration:P(?:(\d{1,5})D)?(?:T(?:(\d{1,7})H)?(?:(\d{1,9})M)?(?:(\d{1,9})S)?)?$`)

// startOf returns the x-stream-offset for a value of share.auto.offset.reset.
func startOf(reset string) (string, error) {
	switch reset {
	case "earliest":
		return "first", nil
	case "latest":
		return "next", nil
	}
	parts := byDuration.FindStringSubmatch(reset)
	if parts == nil || strings.Join(parts[1:], "") == "" {
		return "", errors.New("it must be earliest, latest, or like by_duration:P1DT2H30M")
	}
	var seconds int64
	for i, unit := range []int64{24 * 3600, 3600, 60, 1} {
		n, _ := strconv.ParseInt(parts[1+i], 10, 64) // 0 if it is missing
		seconds += n * unit
	}
	const century = 100 * 365 * 24 * 3600
	return strconv.FormatInt(min(seconds, century), 10) + "s", nil
}

func lockTime(own groups.Settings) time.Duration {
	return time.Duration(numberOf(own, lockDuration)) * time.Millisecond
}

// groupSettings returns the settings that a group has been given. The error is a refusal.
func (c *conn) groupSettings(group string) (groups.Settings, error) {
	response := c.coordinate(&groups.Request{Operation: groups.Describe, Group: group})
	if response.Code == groups.NotFound {
		return response.Settings, nil
	}
	return response.Settings, errOfGroup(response.Code)
}

// errOfGroup returns the refusal for a code of the coordinator, in a request whose client knows no coordinator.
func errOfGroup(code groups.Code) error {
	switch code {
	case groups.OK:
		return nil
	case groups.NotCoordinator, groups.Loading:
		return refuse(requestTimedOut, "no node serves the vhost's groups now")
	}
	return refuse(int16(code), "%s", cmp.Or(heartbeatErrors[code], "the group's name is invalid"))
}

func describeGroupSettings(own groups.Settings) (list []setting) {
	for _, s := range groupSettings {
		one := setting{Name: s.name, Value: new(valueOf(own, s.name)), ConfigType: kmsg.ConfigType(s.kind)}
		one.Source = kmsg.ConfigSourceDefaultConfig
		if own[s.name] != "" {
			one.Source = kmsg.ConfigSourceGroupConfig
		}
		list = append(list, one)
	}
	return list
}

// configureGroup changes the settings of a group and of its subscriptions, or with dryRun only checks the change.
// Settings apply to other users' members too, so having created the group is not enough.
func (c *conn) configureGroup(
	group string, dryRun bool, edits []kmsg.IncrementalAlterConfigsRequestResourceConfig,
) error {
	a, changes := c.Access(), groups.Settings{}
	if group == "" || !validName(group) {
		return refuse(invalidRequest, "a group needs a name")
	}
	if err := a.MayConfigure(auth.Queue, group); err != nil {
		return refuse(int16(groups.NotAuthorized), "%s", *messageOf(err))
	}
	for _, o := range edits {
		switch s := findGroupSetting(o.Name); {
		case s == nil:
			return refuse(invalidConfig, "Warren has no setting %.100s for groups", o.Name)
		case o.Op == kmsg.IncrementalAlterConfigOpDelete:
			changes[o.Name] = ""
		case o.Op != kmsg.IncrementalAlterConfigOpSet:
			return refuse(invalidConfig, "%s is not a list", o.Name)
		default:
			if err := s.check(textOf(o.Value)); err != nil {
				return refuse(invalidConfig, "invalid value for %s: %v", o.Name, err)
			}
			changes[o.Name] = *o.Value
		}
	}
	arguments, err := c.subscriptionArguments(changes)
	if err != nil {
		return err
	}
	// Dead letters take records to the user, also from subscriptions that other users will declare.
	anyTopic := groups.SubscriptionName(group, "Any.topic_0-"+rand.Text())
	if changes[deadLetterTopic] != "" && a.MayRead(auth.Queue, anyTopic) != nil {
		return refuse(int16(groups.NotAuthorized),
			"%s needs the permission to read all queues whose names begin with '%s'",
			deadLetterTopic, groups.SubscriptionName(group, ""))
	}
	if err := c.alterSubscriptions(group, arguments, changes[deadLetterTopic], dryRun); err != nil || dryRun {
		return err
	}
	return errOfGroup(c.coordinate(&groups.Request{Operation: groups.Configure, Group: group, Settings: changes}).Code)
}

// alterSubscriptions changes the arguments of a group's subscriptions, unless one of them refuses that.
// deadLetters is the new topic for dead letters, or "".
func (c *conn) alterSubscriptions(group string, arguments amqp.Table, deadLetters string, dryRun bool) error {
	if arguments == nil {
		return nil
	}
	a := c.Access()
	c.Pace()
	var edits []*broker.Edit
	for _, name := range groups.SubscribedTopics(a.VHost, group) {
		if name == deadLetters {
			return errOwnDeadLetters(name)
		}
		real := a.VHost.Table().RealName(groups.SubscriptionName(group, name))
		e, err := a.EditQueue(real, broker.Alteration{Arguments: arguments})
		if err != nil {
			return err
		}
		edits = append(edits, e)
	}
	ctx, cancel := c.streamContext()
	defer cancel()
	for _, e := range edits {
		if dryRun || e.IsEmpty() {
			continue
		}
		if err := e.Commit(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

func errOwnDeadLetters(topic string) error {
	return refuse(invalidConfig, "the group cannot read the topic '%s' and put its dead letters there", topic)
}

const deliveryLimitArgument = "x-delivery-limit"

// subscriptionArguments returns the arguments for the settings in some that a subscription obeys. A nil Value stands
// for no argument. The error is for the client.
func (c *conn) subscriptionArguments(some groups.Settings) (list amqp.Table, err error) {
	if _, has := some[deliveryLimit]; has {
		list = list.With(deliveryLimitArgument, numberOf(some, deliveryLimit)-1) // it counts the redeliveries
	}
	name, has := some[deadLetterTopic]
	if !has {
		return list, nil
	}
	var to, key any
	if name != "" {
		a, t := c.Access(), c.findTopic(topicRef{name: name})
		if t == nil {
			return nil, refuse(invalidConfig, "%s: there is no topic '%s'", deadLetterTopic, name)
		}
		to, key = "", t.First().Name()
		if x, ok := a.VHost.Table().Exchange(name); ok && x.IsSuperStream() {
			by, _ := x.Args.Lookup(exchange.SuperRoutingArg)
			if by == exchange.RoutingKafka || by == exchange.RoutingHash { // only these take any key
				to, key = name, nil
			}
		}
		err = a.MayWrite(auth.Exchange, to.(string))
	}
	return append(list, amqp.Field{Name: "x-dead-letter-exchange", Value: to},
		amqp.Field{Name: "x-dead-letter-routing-key", Value: key}), err
}

// queueNameMax is the most bytes of a queue's name.
const queueNameMax = 255

// subscription returns a share group's subscription to a topic, and declares it if it is missing. The error is for the
// client.
func (c *conn) subscription(group, topic string) (*broker.Queue, error) {
	v, name := c.Access().VHost, groups.SubscriptionName(group, topic)
	if len(name) > queueNameMax {
		return nil, refuse(invalidRequest, "the names of a share group and its topic have at most %d bytes together",
			queueNameMax-1)
	}
	if amqp.IsReservedName(name) || amqp.StripName(name) != name {
		return nil, refuse(invalidRequest, "the name of a share group cannot begin with 'amq.', or have a line break")
	}
	if !c.HasQueue([]byte(name)) {
		if err := c.declareSubscription(group, topic); err != nil {
			return nil, err
		}
	}
	if q := groups.Subscription(v, group, topic); q != nil {
		return q, nil
	}
	return nil, refuse(policyViolation, "queue '%s' is not a subscription to '%s'", name, topic)
}

func (c *conn) declareSubscription(group, topic string) error {
	own, err := c.groupSettings(group)
	if err != nil {
		return err
	}
	if own[deadLetterTopic] == topic {
		return errOwnDeadLetters(topic)
	}
	start, _ := startOf(valueOf(own, offsetReset)) // it was checked
	arguments, err := c.subscriptionArguments(own)
	if err != nil {
		return err
	}
	arguments = slices.DeleteFunc(arguments, func(f amqp.Field) bool { return f.Value == nil })
	return c.DeclareMissing(broker.QueueSpec{
		Name: groups.SubscriptionName(group, topic), Durable: true,
		Args:     arguments.Without(deliveryLimitArgument).With("x-subscribe", topic).With(queue.OffsetHeader, start),
		Supplied: amqp.Table{{Name: deliveryLimitArgument, Value: numberOf(own, deliveryLimit) - 1}},
	})
}
