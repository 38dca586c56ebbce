package migrate

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// A kafkaRig migrates from one Warren to another.
type kafkaRig struct {
	*testing.T
	from, to *warrentest.Broker
	old, new *kafkarequest.Conn

	mu     sync.Mutex // guards output
	output string
}

func newKafkaRig(t *testing.T) *kafkaRig {
	needs.Protocols(t, needs.Kafka)
	long.SkipIfShort(t)
	r := &kafkaRig{T: t, from: warrentest.Start(t), to: warrentest.Start(t)}
	r.old, r.new = kafkarequest.Dial(t, r.from.KafkaAddr()), kafkarequest.Dial(t, r.to.KafkaAddr())
	return r
}

func (r *kafkaRig) run(ctx context.Context, follow, dryRun bool) error {
	api, err := client.New(client.Options{URL: r.to.ManagementURL()})
	if err != nil {
		return err
	}
	defer api.Close()
	m := &Migration{New: &Broker{Name: "this broker", API: api}, VHost: "/", Follow: follow}
	m.Progress = func(string, uint64, uint64) {}
	m.Say = func(format string, args ...any) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.output += fmt.Sprintf(format+"\n", args...)
	}
	return m.FromKafka(ctx, &url.URL{Scheme: "kafka", Host: r.from.KafkaAddr()}, nil, dryRun)
}

func (r *kafkaRig) says(text string) {
	r.Helper()
	wait.UntilNil(r, "the output", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !strings.Contains(r.output, text) {
			return fmt.Errorf("%q lacks %q", r.output, text)
		}
		return nil
	})
}

func (r *kafkaRig) want(what string, got any, want string) {
	r.Helper()
	if fmt.Sprint(got) != want {
		r.Fatalf("%s: %v, want %s\n%s", what, got, want, r.output)
	}
}

// records returns all fields of the first committed records of a topic with one partition.
func (r *kafkaRig) records(b *warrentest.Broker, topic string, n int) (text string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	r.want("the client", err, "<nil>")
	defer cl.Close()
	ctx, cancel := context.WithTimeout(r.Context(), wait.Limit)
	defer cancel()
	for n > 0 && ctx.Err() == nil {
		for one := range cl.PollRecords(ctx, n).RecordsAll() {
			text += fmt.Sprintln(one.Offset, one.Timestamp, one.Key, one.Value, one.Value == nil, one.Headers)
			n--
		}
	}
	return text
}

func TestFromKafka(t *testing.T) {
	r := newKafkaRig(t)
	r.old.CreateTopic("t", 1, "retention.ms", "-1", "min.insync.replicas", "1")
	r.old.CreateTopic("wide", 3, "cleanup.policy", "compact")
	cl, _ := kgo.NewClient(kgo.SeedBrokers(r.from.KafkaAddr()), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	defer cl.Close()
	r.old.Produce("t", 0, -1, -1, "deleted", "too")
	r.want("a tombstone with headers", cl.ProduceSync(t.Context(), &kgo.Record{
		Topic: "t", Key: []byte(strings.Repeat("k", 999)),
		Headers: []kgo.RecordHeader{{Key: "h"}, {Key: "h", Value: []byte{}}},
	}).FirstErr(), "<nil>")
	_, err := (&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}}},
	}}).RequestWith(t.Context(), cl)
	r.want("the deletion", err, "<nil>")
	r.old.Transact("aborted", "t", 0, "no")(false)
	r.old.Transact("g", "t", 6, "yes")(true)
	end := r.old.Transact("open", "t", 0, "later")

	r.want("dry run", r.run(t.Context(), false, true), "<nil>")
	r.says("topic 't': 1 partitions, with up to 5 records")
	r.want("offsets after the dry run", r.new.Committed("g", "t", 0), "-1")

	ctx, stop := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- r.run(ctx, true, false) }()
	r.says("topic 't': 2 records copied; each partition")
	r.says("group 'g': its offsets are copied, and its consumers can start here")
	r.want("the group", r.new.Committed("g", "t", 0), "6")
	end(true)
	r.old.Commit("g", "t", 0, 2)
	stop()
	r.want("after following", <-result, "<nil>")
	r.want("the rewound group", r.new.Committed("g", "t", 0), "2")
	r.want("the records", r.records(r.to, "t", 3), r.records(r.from, "t", 3))
	r.want("the settings", r.new.Setting("t", "retention.ms")+r.new.Setting("wide", "cleanup.policy"), "-1compact")

	r.want("the next offset", r.new.Produce("t", 0, -1, -1, "here"), "9")
	r.new.Commit("g", "t", 0, 10)
	r.want("after the switch", r.run(t.Context(), false, false), "<nil>")
	r.want("the group's own commit", r.new.Committed("g", "t", 0), "10")
	r.old.Produce("t", 0, -1, -1, "there")
	r.want("with producers on both sides", r.run(t.Context(), false, false), ErrIncomplete.Error())
	r.says("Producers must not write to both brokers")
}

func TestMissingRecordsFailTheComparison(t *testing.T) {
	r := newKafkaRig(t)
	cl, err := kafkaClient(&url.URL{Scheme: "kafka", Host: r.to.KafkaAddr()}, nil)
	r.want("the client", err, "<nil>")
	defer cl.Close()
	for policy, fails := range map[string]string{"delete": "true", "compact": "false"} {
		r.new.CreateTopic(policy, 1, "cleanup.policy", policy)
		r.new.Produce(policy, 0, -1, -1, "a", "b")
		k := &kafkaMigration{
			Migration: &Migration{Say: t.Logf}, new: cl, said: map[string]string{}, failed: map[string]bool{},
			partitions: map[string][]*partition{policy: {{topic: policy, end: 2, next: 2, unchecked: 3, copied: 3}}},
		}
		for range 2 { // a later round does not forget it
			r.want("the comparison", k.compare(t.Context(), policy), "<nil>")
			r.want("it fails with "+policy, k.failed[topicName(policy)], fails)
		}
	}
}
