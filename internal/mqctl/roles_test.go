package mqctl

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	sasl "github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/warrentest"
)

// For each role and action, "user can" says what a real client then finds.
func TestRolesWithClients(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	addrs := map[string]string{"kafka": freeport.Addr(), "mqtt": freeport.Addr()}
	n := startNode(t, func(c *config.Config) {
		for name, addr := range addrs {
			c.PortsOf(name).Listeners = []config.Listener{{Name: "test", Addr: addr}}
		}
	})
	env := map[string]string{"WARREN_DATA_DIR": n.Settings().DataDir}
	for line := range strings.Lines(`topic create orders --partitions 2
		topic create wages
		queue create payroll
		user add shop pw --role producer --topic orders --queue jobs
		user add worker pw --role consumer --queue jobs
		user grant worker --role consumer --topic orders
		user add meter7 pw --role device
		user add all pw --role device
		user grant all --role app
		user add watcher pw --role monitor
		topic create orders-2027
		pub orders first
		pub wages first`) {
		if _, errs, status := mqctl(t, "mqctl", env, "", strings.Fields(line)...); status != 0 {
			t.Fatal(line, errs)
		}
	}
	c, err := amqp.Dial(fmt.Sprintf("amqp://shop:pw@%s/", n.Addrs()[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch, _ := c.Channel()
	if _, err := ch.QueueDeclare("jobs", true, false, false, false, nil); err != nil {
		t.Fatal("a producer cannot create its queue:", err)
	}
	overAMQP := func(user, action, queue string, headers amqp.Table) bool {
		c, err := amqp.Dial(fmt.Sprintf("amqp://%s:pw@%s/", user, n.Addrs()[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ch, _ := c.Channel()
		if action == "consume" {
			_, _, err = ch.Get(queue, false)
			return err == nil
		}
		ch.Confirm(false)
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Headers: headers})
		return err == nil && confirm.Wait()
	}
	overKafka := func(user, action, topic string) bool {
		login := kgo.SASL(sasl.Auth{User: user, Pass: "pw"}.AsMechanism())
		options := []kgo.Opt{kgo.SeedBrokers(addrs["kafka"]), login}
		if action == "consume" {
			options = append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(user+topic))
		}
		c, err := kgo.NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if action == "consume" {
			return c.PollFetches(t.Context()).Err() == nil && c.CommitUncommittedOffsets(t.Context()) == nil
		}
		return c.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr() == nil
	}
	overMQTT := func(user, action, topic string) bool {
		c, _, err := mqttclient.Dial(addrs["mqtt"], mqttclient.Options{ClientID: user, User: user, Password: "pw"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if action == "consume" {
			c.Subscribe(1, nil, topic)
		} else {
			c.Publish(mqttclient.Publish{Topic: []byte(topic), QoS: 1, ID: 1})
		}
		reply, err := c.Next()
		return err == nil && !reply.Code().Failed()
	}
	allowed := "shop publish orders, shop publish jobs, worker consume jobs, worker consume orders, " +
		"meter7 publish devices/meter7/a, meter7 consume devices/meter7/a"
	for _, user := range []string{"shop", "worker", "meter7", "all", "watcher"} {
		for _, action := range []string{"publish", "consume"} {
			for name := range strings.FieldsSeq("orders wages jobs payroll devices/meter7/a devices/meter8/a " +
				"devices/meter7.a") {
				var works bool
				switch {
				case strings.Contains(name, "/"):
					works = overMQTT(user, action, name)
				case name == "jobs" || name == "payroll":
					works = overAMQP(user, action, name, nil)
				case user == "shop" && action == "consume" && name == "orders":
					continue // it sees the topic, so the client tries for ever
				default:
					works = overKafka(user, action, name)
				}
				want := user == "all" || strings.Contains(allowed, user+" "+action+" "+name)
				said, errs, status := mqctl(t, "mqctl", env, "", "user", "can", user, action, name)
				if works != want || (status == 0) != want || !want && status != exitNoPerm {
					t.Errorf("%s %s %s works: %v; mqctl says %s%s", user, action, name, works, said, errs)
				}
			}
		}
	}
	if overAMQP("shop", "publish", "jobs", amqp.Table{"BCC": []any{"payroll"}}) {
		t.Error("a producer reaches another queue by BCC")
	}
	for _, step := range [][2]string{
		{"client refused", "a request for a topic is refused"},
		{"user can worker consume orders --group allorders", "This allows it: .* --group allorders\n"},
		{"topic create orders-7", ""},
		{"user grant shop --role producer --topic orders", "queue jobs\nWarning: .* exchange orders-7 too.*\n$"},
		{"user add clerk pw --role consumer --topic orders-0", "Warning: .* partition of the topic orders"},
		{"user grant clerk --role consumer --topic orders --group bill-0", "Warning: .* retries of a group bill "},
		{"user can shop publish orders-7", "^Yes.\nBut not for Kafka's clients"},
	} {
		said, errs, _ := mqctl(t, "mqctl", env, "", strings.Fields(step[0])...)
		if !regexp.MustCompile(step[1]).MatchString(said) {
			t.Errorf("%s says %s%s", step[0], said, errs)
		}
	}
	for _, key := range []string{"wages-0", "/queues/payroll", "/exchanges/orders-2027/k", "/exchanges/amq.topic/k"} {
		if overAMQP("shop", "publish", key, nil) {
			t.Errorf("a producer reaches %s by the default exchange", key)
		}
	}
}

// A consumer may declare an exchange with its queue's name. That exchange must not forward past the user's keys.
func TestRolesDoNotForward(t *testing.T) {
	n := startNode(t)
	env := map[string]string{"WARREN_DATA_DIR": n.Settings().DataDir}
	for line := range strings.Lines(`user add eve pw --role consumer --queue own --exchange amq.fanout
		user grant eve --role producer --queue jobs
		user grant eve --role device`) {
		if _, errs, status := mqctl(t, "mqctl", env, "", strings.Fields(line)...); status != 0 {
			t.Fatal(line, errs)
		}
	}
	c, err := amqp.Dial(fmt.Sprintf("amqp://eve:pw@%s/", n.Addrs()[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	refused := func(way string, err error) {
		if !strings.Contains(fmt.Sprint(err), "write access to topic '#'") {
			t.Errorf("%s: got %v, want a refusal of the keys", way, err)
		}
	}
	for _, to := range []string{"", "amq.topic"} {
		ch, _ := c.Channel()
		forward := amqp.Table{"alternate-exchange": to}
		refused("alternate exchange "+to, ch.ExchangeDeclare("own", "fanout", false, false, false, false, forward))
		ch, _ = c.Channel()
		ch.ExchangeDelete("own", false, false)
	}
	ch, _ := c.Channel()
	if err := ch.ExchangeDeclare("own", "fanout", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	refused("binding", ch.ExchangeBind("amq.topic", "", "own", false, nil))
}

// A consumer's role is enough to create the topics of its group, whose names have characters that URLs escape.
func TestRoleOfGroupWithTopics(t *testing.T) {
	guest := warrentest.Start(t).ManagementURL()
	ann := strings.Replace(guest, "guest:guest", "ann:pw", 1)
	for _, step := range [][2]string{
		{"topic create orders", ""},
		{"user add ann pw --role consumer --topic orders --group n%41|g", ""},
		{"user describe ann", "the topic %DLQ%n%41|g\n"},
		{"user can ann consume orders --group n%41|g", "Yes.\n$"},
		{"user can ann consume orders --group other", "But not for RocketMQ's clients"},
		{"user tag ann management", ""},
		{"ann: topic create %RETRY%n%41|g", ""},
		{"ann: topic create %DLQ%n%41|g", ""},
		{"pub %DLQ%n%41|g dead", ""},
		{"topic list", "%DLQ%n%41|g\t1\t1\t"},
		{"user can ann consume %RETRY%n%41|g", "Yes."},
		{"user can ann consume %DLQ%n%41|g", "No: .*\n.*\n.*--topic '?%DLQ%n%41|g"},
		{"user grant ann --role consumer --topic %DLQ%n%41|g", ""},
		{"user can ann consume %DLQ%n%41|g", "Yes."},
	} {
		line, byAnn := strings.CutPrefix(step[0], "ann: ")
		said := outputOf(t, map[bool]string{false: guest, true: ann}[byAnn], line)
		want := regexp.MustCompile(strings.ReplaceAll(step[1], "|", `\|`))
		if !want.MatchString(said) || strings.Contains(said, "Error") {
			t.Errorf("%s says %s", step[0], said)
		}
	}
}
