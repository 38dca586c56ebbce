package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/warrenmq/warren/internal/sim/history"
)

// kafka: an idempotent producer's records are stored once and in order, and the members of a group miss none of them.
func kafka(e *Env) {
	e.declare("topic", Object{"x-queue-type": "stream"})
	p, client := e.newProducer("topic", "kafka"), e.kafkaClient(kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	go p.repeat(func() error {
		var records []*kgo.Record
		for _, m := range p.next(1 + rand.N(5)) {
			records = append(records, &kgo.Record{Topic: "topic", Key: []byte(m.Key()), Value: m.Body()})
		}
		for _, result := range client.ProduceSync(context.Background(), records...) {
			if result.Err != nil {
				e.Fail(fmt.Errorf("final: a failure that passes ends Kafka's producer: %w", result.Err))
			}
			e.record(history.Confirmed, "topic", history.Parse(result.Record.Value))
		}
		return nil
	})
	promise := e.exactlyOnce("topic", history.Strict)
	e.expectStream("topic", promise)
	promise.Reader, promise.Offsets = "group", true
	e.promise(promise)
	for range 2 {
		go func() {
			for {
				e.groupMember()
			}
		}()
	}
}

// groupMember reads and commits, until it leaves the group at a random time.
func (e *Env) groupMember() {
	client := e.kafkaClient(append(memberOf("group"), kgo.ConsumeTopics("topic"),
		kgo.AutoCommitInterval(time.Second))...)
	defer client.Close()
	for !e.misbehaves(30) {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			e.Detailf("a member of the group: %v", err)
		}
		for r := range fetches.RecordsAll() {
			e.Add(history.Event{Kind: history.Delivered, Subject: "group", Message: history.Parse(r.Value),
				Offset: r.Offset})
		}
	}
}

// memberOf returns the options for a member of a group, of either protocol.
func memberOf(group string) []kgo.Opt {
	options := []kgo.Opt{kgo.ConsumerGroup(group), kgo.SessionTimeout(10 * time.Second),
		kgo.RebalanceTimeout(10 * time.Second)}
	if oneIn(2) {
		options = append(options, kgo.ServerSideBalancer())
	}
	return options
}

func (e *Env) kafkaOptions(options ...kgo.Opt) []kgo.Opt {
	// The network ends a dead node's connections with FIN, which the client would take for a missing login.
	return append(options, kgo.SeedBrokers(e.Hosts()...), kgo.Dialer(e.Dial), kgo.AlwaysRetryEOF())
}

func (e *Env) kafkaClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(e.kafkaOptions(options...)...)
	if err != nil {
		e.Fail(fmt.Errorf("setup: %w", err))
	}
	return client
}
