package upgrade

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// This file has what the folders contain since release 0.2.0: the state of MQTT, Kafka and AMQP 1.0, a quota, and a
// queue that was renamed.

// protocolPorts returns the settings that open MQTT and Kafka's protocol, and keep a recorded session from expiring.
func protocolPorts() (settings string) {
	if needs.MQTT.Present() {
		settings += "mqtt.max_session_expiry_interval_seconds = infinity\n"
		settings += "mqtt.listeners.tcp.1 = " + freeport.Addr() + "\n"
	}
	if needs.Kafka.Present() {
		settings += "kafka.listeners.tcp.1 = " + freeport.Addr() + "\n"
	}
	return settings
}

func (m *machine) addrOf(protocol string) string {
	settings, err := os.ReadFile(m.conf)
	must(m.t, err)
	return string(regexp.MustCompile(protocol + `\.listeners\.tcp\.1 = (.*)`).FindSubmatch(settings)[1])
}

func (m *machine) mqtt(id string) *mqttclient.Client {
	c, _, err := mqttclient.Dial(m.addrOf("mqtt"), mqttclient.Options{ClientID: id, Resume: true, Expiry: 1<<32 - 1})
	must(m.t, err)
	must(m.t, c.SetDeadline(time.Now().Add(wait.Limit)))
	return c
}

func (m *machine) kafka(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(m.addrOf("kafka")), kgo.DefaultProduceTopic("records"))...)
	must(m.t, err)
	return c
}

// values returns the values of the next n records of a consumer.
func values(ctx context.Context, t *testing.T, c *kgo.Client, n int) (all []string) {
	for len(all) < n {
		fetched := c.PollRecords(ctx, n-len(all))
		must(t, fetched.Err())
		fetched.EachRecord(func(r *kgo.Record) { all = append(all, string(r.Value)) })
	}
	return all
}

// groupReader are the options of the recorded consumer group.
var groupReader = []kgo.Opt{
	kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("records"), kgo.DisableAutoCommit(),
	kgo.FetchIsolationLevel(kgo.ReadCommitted()),
}

// fillProtocols stores a message with the body by each protocol. The first call sets up what holds them.
func fillProtocols(t *testing.T, m *machine, body string) {
	ctx, stop := context.WithTimeout(t.Context(), wait.Limit)
	defer stop()
	first := body == "before the stop"
	if first {
		m.mqctl(0, "", "topic", "create", "records", "retention.ms=-1")
		m.mqctl(0, "", "set_vhost_limits", "-p", "other", `{"max-bytes": "1GB"}`)
		m.mqctl(0, "", "queue", "create", "former")
		m.mqctl(0, "", "rename_queue", "former", "renamed")
		session := m.mqtt("device")
		must(t, session.Subscribe(1, nil, "to/device"))
		_, err := session.Next()
		must(t, err, session.Disconnect(mqttclient.Success, nil))
	}

	sender := m.mqtt("sender")
	for i, topic := range []string{"to/device", "retained"} {
		must(t, sender.Publish(mqttclient.Publish{
			Topic: []byte(topic), QoS: 1, ID: uint16(i + 1), Retain: topic == "retained", Payload: []byte(body),
		}))
		_, err := sender.Next()
		must(t, err)
	}
	must(t, sender.Disconnect(mqttclient.Success, nil))

	producer := m.kafka(kgo.TransactionalID("producer"))
	defer producer.Close()
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		value := map[kgo.TransactionEndTry]string{kgo.TryAbort: "aborted", kgo.TryCommit: body}[commit]
		must(t, producer.BeginTransaction(), producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(),
			producer.EndTransaction(ctx, commit))
	}
	if first {
		consumer := m.kafka(groupReader...)
		defer consumer.Close()
		values(ctx, t, consumer, 1)
		must(t, consumer.CommitUncommittedOffsets(ctx))
	}

	c, err := amqp10.Dial(ctx, m.url, nil)
	must(t, err)
	defer c.Close()
	s, err := c.NewSession(ctx, nil)
	must(t, err)
	link, err := s.NewSender(ctx, "/queues/renamed", nil)
	must(t, err)
	durable := &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true}, Data: [][]byte{[]byte(body)}}
	must(t, link.Send(ctx, durable, nil))
}

func checkProtocols(t *testing.T, m *machine) {
	needs.AllProtocols(t)
	ctx, stop := context.WithTimeout(t.Context(), wait.Limit)
	defer stop()
	want := func(what string, got []string, bodies ...string) {
		if !slices.Equal(got, bodies) {
			t.Errorf("%s has %s, want %s", what, strings.Join(got, ", "), strings.Join(bodies, ", "))
		}
	}
	m.mqctl(0, "1000000000", "list_vhost_limits", "-p", "other")
	expect(t, m.channel(), "former", nil, "before the stop", "before the kill")

	session := m.mqtt("device")
	defer session.Close()
	payloads := func(n int) (all []string) {
		for len(all) < n {
			r, err := session.Next()
			must(t, err)
			if r.Type == mqttclient.TypePublish {
				all = append(all, string(r.Payload))
			}
		}
		return all
	}
	want("the session", payloads(2), "before the stop", "before the kill")
	must(t, session.Subscribe(0, nil, "retained"))
	want("the retained topic", payloads(1), "before the kill")

	all := m.kafka(kgo.ConsumeTopics("records"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer all.Close()
	want("the topic", values(ctx, t, all, 2), "before the stop", "before the kill")
	group := m.kafka(groupReader...)
	defer group.Close()
	want("the group's backlog", values(ctx, t, group, 1), "before the kill")
}
