package backup_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// named chooses queues, topics or exchanges of the default vhost.
func named(names ...string) RestoreOptions { return RestoreOptions{VHost: "/", Queues: names} }

// onOneAndThreeNodes runs a test with a single node, and with a cluster.
func onOneAndThreeNodes(t *testing.T, test func(*testing.T, *site, *Repository)) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		bubble.Subtest(t, fmt.Sprint(nodes, " nodes"), func(t *testing.T) { test(t, start(t, nodes), newRepo(t)) })
	}
}

func (s *site) restartAll() {
	s.Kill()
	s.Restart()
	s.api = s.connect(0)
}

func wantLeftOut(t *testing.T, done *Restored, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(done.Skipped, "\n"), part) {
			t.Errorf("%q is not among what is left out: %q", part, done.Skipped)
		}
	}
}

func TestTopicReturnsWithItsIDAndOffsets(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	onOneAndThreeNodes(t, func(t *testing.T, s *site, r *Repository) {
		c := s.kafka()
		c.CreateTopic("orders", 2)
		c.CreateTopic("other", 1)
		c.Produce("orders", 1, c.NewProducer(), 0, "a", "b")
		c.Commit("billing", "orders", 1, 1)
		c.Commit("billing", "other", 0, 3)
		c.Commit("audit", "orders", 0, 0)
		id := c.TopicID("orders")
		m, err := r.Create(t.Context(), s.api, CreateOptions{Scope: Scope{Queue: "^orders$"}, Wait: patient.Wait})
		must(t, err)
		c.DeleteTopic("orders")
		c.Commit("billing", "other", 0, 4)
		c.Join("billing", "other", 0)
		check := func(topic string) {
			t.Helper()
			c := s.kafka()
			got := fmt.Sprint(c.Committed("billing", topic, 1), c.Committed("audit", topic, 0),
				c.Committed("billing", "other", 0), c.Fetch(topic, 1, 2), c.TopicID(topic) == id)
			if want := fmt.Sprint(1, 0, 4, []string{"0=a", "1=b"}, topic == "orders"); got != want {
				t.Errorf("%s has %s, want %s", topic, got, want)
			}
		}
		s.restore(r, m, named("orders"))
		check("orders")
		s.restore(r, m, as("orders", "copy"))
		check("copy")

		m = s.backUp(r)
		c.DeleteTopic("orders")
		dry := named("orders-1")
		dry.DryRun = true
		wantLeftOut(t, s.restore(r, m, dry), "such as 'orders-0'")
		wantLeftOut(t, s.restore(r, m, RestoreOptions{SkipExisting: true}), "(3): their streams are not restored")
		s.restartAll()
		check("orders")

		elsewhere := start(t, 1)
		elsewhere.restore(r, m, named("orders"))
		if c := elsewhere.kafka(); c.TopicID("orders") != id || c.Committed("billing", "orders", 1) != 1 {
			t.Error("in another broker the topic lacks its id or its offsets")
		}
	})
}

// The offsets are there before their topic, and go if the topic does not come.
func TestCancelledRestoreLeavesNoOffsets(t *testing.T) {
	bubble.Run(t, testCancelledRestoreLeavesNoOffsets)
}

func testCancelledRestoreLeavesNoOffsets(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, r := start(t, 1), newRepo(t)
	c := s.kafka()
	c.CreateTopic("orders", 1)
	c.Commit("billing", "orders", 0, 7)
	m := s.backUp(r)
	c.DeleteTopic("orders")
	direct := s.connect(0)
	hasGroup := func() bool {
		var groups []struct{ Name string }
		must(t, direct.Get(t.Context(), "/kafka/groups", &groups))
		return len(groups) > 0
	}
	s.intercept(func(path string) {
		if restore, ok := strings.CutSuffix(strings.TrimPrefix(path, "/api"), "/commit"); ok {
			if !hasGroup() {
				t.Error("the offsets are not there before the commit")
			}
			direct.Delete(t.Context(), restore)
		}
	})
	if _, err := r.Restore(t.Context(), s.api, m, named("orders")); err == nil {
		t.Fatal("the cancelled restore has succeeded")
	}
	wait.Until(t, "the group is gone", func() bool { return !hasGroup() })
}

// A device is a client of MQTT 5.
type device struct {
	*mqttclient.Client
	t *testing.T
}

// device connects with a persistent session, unless id is "".
func (s *site) device(id string) device {
	s.t.Helper()
	u, _ := url.Parse(s.MQTTURL())
	o := mqttclient.Options{}
	if id != "" {
		o = mqttclient.Options{ClientID: id, Resume: true, Expiry: 3600}
	}
	c, _, err := mqttclient.DialWith(bubble.Dialer(s.t), u.Host, o)
	must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return device{c, s.t}
}

// next returns the next n packets, sorted: the topic and payload of a PUBLISH, and otherwise the type.
func (d device) next(n int) string {
	d.t.Helper()
	var all []string
	for range n {
		r, err := d.Next()
		must(d.t, err)
		if r.Type == mqttclient.TypePublish {
			all = append(all, fmt.Sprintf("%s=%s", r.Topic, r.Payload))
		} else {
			all = append(all, r.Type.String())
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func (d device) send(topic, payload string, retain bool) {
	d.t.Helper()
	must(d.t, d.Publish(mqttclient.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, ID: 1,
		Retain: retain}))
	d.next(1)
}

func TestSessionAndRetainedMessagesJoinOthers(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	onOneAndThreeNodes(t, func(t *testing.T, s *site, r *Repository) {
		pump, p := s.device("pump"), s.device("")
		must(t, pump.Subscribe(0, nil, "zero"), pump.Subscribe(1, nil, "one", "$share/g/shared"))
		pump.next(2)
		p.send("state/lost", "old", true)
		p.send("state/changed", "old", true)
		must(t, pump.Disconnect(mqttclient.Success, nil))
		m := s.backUp(r)
		for _, qos := range []string{"0", "1"} {
			must(t, s.api.Delete(t.Context(), client.Path("queues", "/", "mqtt-subscription-pumpqos"+qos)))
		}
		p.send("state/lost", "", true)
		p.send("state/changed", "new", true)

		beside := named("mqtt-subscription-pumpqos1")
		beside.As = "copy"
		wantLeftOut(t, s.restore(r, m, beside), "the subscriptions and the other queue")
		wantLeftOut(t, s.restore(r, m, named("mqtt-subscription-pumpqos1")), "retained messages")
		done := s.restore(r, m, named("amq.mqtt"))
		wantLeftOut(t, done, "(1): their topics have retained messages")
		s.restartAll()
		pump, p = s.device("pump"), s.device("")
		must(t, pump.Subscribe(0, nil, "state/#"))
		if got := pump.next(3); got != "SUBACK state/changed=new state/lost=old" {
			t.Errorf("the retained messages are %s", got)
		}
		for _, topic := range []string{"zero", "one", "shared"} {
			p.send(topic, "", false)
			if got := pump.next(1); got != topic+"=" {
				t.Errorf("the session gets %s instead of %s", got, topic)
			}
		}
	})
}

func TestSkipExistingNamesWhatBelongsTogether(t *testing.T) {
	bubble.Run(t, testSkipExistingNamesWhatBelongsTogether)
}

func testSkipExistingNamesWhatBelongsTogether(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.Kafka)
	s, other, r := start(t, 1), start(t, 1), newRepo(t)
	s.kafka().CreateTopic("orders", 3)
	other.kafka().CreateTopic("orders", 1)
	old, now := s.device("pump"), other.device("pump")
	must(t, old.Subscribe(0, nil, "old/0"), old.Subscribe(1, nil, "old/1"), now.Subscribe(1, nil, "new"))
	old.next(2)
	now.next(1)
	wantLeftOut(t, other.restore(r, s.backUp(r), RestoreOptions{SkipExisting: true}),
		"pumpqos0' in vhost '/': its session exists", "gets only its missing partitions (2)")
}

func TestDelayedMessagesJoinOthers(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, s *site, r *Repository) {
		const exchange = `"exchanges": [{"vhost": "/", "name": "later", "type": "x-delayed-message",
			"arguments": {"x-delayed-type": "fanout"}}]`
		bind := func(queues ...string) {
			for _, q := range queues {
				must(t, s.channel().QueueBind(q, "", "later", false, nil))
			}
		}
		delay := func(n, milliseconds int) {
			headers := amqp.Table{"x-delay": milliseconds}
			s.publish("later", "", amqp.Publishing{Body: fmt.Append(nil, n), Headers: headers})
		}
		waiting := func(want int64) {
			t.Helper()
			o := CreateOptions{Scope: Scope{Queue: "later"}, Wait: patient.Wait}
			m, err := newRepo(t).Create(t.Context(), s.api, o)
			must(t, err)
			if got := m.Summary().Messages; got != want {
				t.Errorf("%d messages are delayed, want %d", got, want)
			}
		}
		s.queues("deleted", "living")
		s.define(exchange)
		bind("deleted", "living")
		delay(1, 3_600_000)
		delay(2, 1500) // a slow backup finds it in the queues instead
		m := s.backUp(r)
		s.awaitReady("living", 1)
		s.awaitReady("deleted", 1)
		for range 2 { // as after ErrIncomplete
			must(t, s.api.Delete(t.Context(), "/queues/%2F/deleted"))
			wantLeftOut(t, s.restore(r, m, named("deleted")), "(1): the exchange still has them")
			wait.Until(t, "the due message arrives", func() bool {
				got := s.take("deleted", 1)
				return len(got) == 1 && numberOf(got[0].Body) == 2
			})
		}
		s.expect("living", []int{2})

		must(t, s.api.Delete(t.Context(), "/exchanges/%2F/later"))
		s.define(exchange)
		bind("living")
		delay(3, 3_600_000)
		for range 2 {
			s.restore(r, m, RestoreOptions{SkipExisting: true})
			waiting(2)
		}
		s.expect("living", nil)
	})
}

func TestSubscriptionToATopicReturnsWithItsProgress(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	onOneAndThreeNodes(t, func(t *testing.T, s *site, r *Repository) {
		c := s.kafka()
		c.CreateTopic("orders", 2)
		c.Produce("orders", 1, -1, -1, "0") // before the start
		s.queues(`billing "x-subscribe": "orders"`, `extra "x-queue-type": "stream"`)
		c.Produce("orders", 0, -1, -1, "1", "2")
		s.awaitReady("billing", 2)
		s.take("billing", 1)
		s.define(`"bindings": [{"vhost": "/", "source": "orders", "destination": "extra", "destination_type": "queue",
			"routing_key": "2", "arguments": {"x-stream-partition-order": 2}}]`)
		c.Produce("orders", 2, -1, -1, "3")
		s.awaitReady("billing", 2)
		m, err := r.Create(t.Context(), s.api, CreateOptions{Scope: Scope{Queue: "^billing$"}, Wait: patient.Wait})
		must(t, err)

		elsewhere := start(t, 1)
		elsewhere.restore(r, m, RestoreOptions{})
		c.DeleteTopic("orders")
		s.restore(r, m, named("orders", "billing"))
		s.restartAll()
		for _, s := range []*site{s, elsewhere} {
			s.awaitReady("billing", 2)
			if got := s.take("billing", 3); len(got) != 2 || numberOf(got[0].Body)*numberOf(got[1].Body) != 2*3 {
				t.Errorf("the subscription has %v", got)
			}
		}
	})
}
