package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/sim/history"
)

// shares: a share group and a subscription get all committed records of a topic, also of the partitions that it gets
// meanwhile, and no aborted record. The group has members of Kafka and of AMQP.
func shares(e *Env) {
	const partitionsMax = 4
	client, ctx := e.kafkaClient(), context.Background()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "jobs", NumPartitions: oneOf[int32](1, 2),
		ReplicationFactor: -1}}
	if resp, err := create.RequestWith(ctx, client); err != nil || resp.Topics[0].ErrorCode != 0 {
		e.Fail(fmt.Errorf("setup: the topic is not created: %v %v", err, resp))
	}
	e.declare("pool:jobs", Object{"x-subscribe": "jobs", "x-delayed-retry-min": oneOf(1, 200)})
	e.declare("ledger", Object{"x-subscribe": "jobs"})
	go func() {
		for count := int32(3); count <= partitionsMax; count++ {
			pause(20 * time.Second)
			grow := kmsg.NewPtrCreatePartitionsRequest()
			grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "jobs", Count: count}}
			resp, err := grow.RequestWith(ctx, client)
			e.Notef("the topic grows to %d partitions: %v", count, err == nil && resp.Topics[0].ErrorCode == 0)
		}
	}()
	p := e.newProducer("jobs", "kafka")
	go func() {
		for p.submitJobs() != nil {
			pause(time.Second)
		}
	}()
	e.promise(history.Promise{Source: "jobs", Reader: "ledger", Repeats: e.repeats(history.Marked), Settles: true})
	// A leader that moves repeats the locked records.
	e.promise(history.Promise{
		Source: "jobs", Reader: "pool:jobs", Repeats: min(e.repeats(history.Any), history.Marked),
	})
	go e.Read("ledger")
	if oneIn(2) {
		go e.Read("pool:jobs")
	}
	for range 2 {
		go func() {
			for {
				e.shareMember()
			}
		}()
	}
}

// submitJobs writes to all partitions, in transactions. It returns at the first error.
func (p *producer) submitJobs() error {
	client := p.kafkaClient(p.transactional(p.name, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MetadataMaxAge(5*time.Second))...)
	defer client.Close()
	return p.repeat(func() error {
		batch, commit, ctx := p.next(1+rand.N(6)), p.Phase >= Recovery || !oneIn(4), context.Background()
		if !commit {
			p.record(history.Aborted, p.source, batch...)
		}
		var records []*kgo.Record
		for _, m := range batch {
			records = append(records, &kgo.Record{Topic: "jobs", Value: m.Body()})
		}
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		if err := client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil || !commit {
			return err
		}
		p.record(history.Confirmed, p.source, batch...)
		return nil
	})
}

// shareMember accepts and releases records, until it leaves the group at a random time.
func (e *Env) shareMember() {
	client := e.kafkaClient(kgo.ShareGroup("pool"), kgo.ConsumeTopics("jobs"),
		kgo.ShareMaxRecords(oneOf[int32](1, 500)))
	defer client.Close()
	for !e.misbehaves(30) {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			e.Detailf("a member of the share group: %v", err)
		}
		if e.misbehaves(100) {
			pause(40 * time.Second) // the locks may expire
		}
		for r := range fetches.RecordsAll() {
			kind, status := history.Delivered, kgo.AckAccept
			if e.misbehaves(8) {
				kind, status = history.Requeued, kgo.AckRelease
			}
			e.Add(history.Event{Kind: kind, Subject: "pool:jobs", Message: history.Parse(r.Value),
				Marked: r.DeliveryCount() > 1})
			r.Ack(status)
		}
	}
}
