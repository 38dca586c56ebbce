package everyday

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Each node has a replica of each partition. Producers are idempotent, and wait for all replicas.
var kafkaLoads = []Load{
	{
		Protocol: Kafka, Name: "one-by-one", Goals: [2]float64{0.25, 0.25},
		About: "a record of 200 B that its producer waits for, read by a group",
		setup: func(r *run) func(int, int) {
			p := r.topic(3, 1, 1)
			return func(_, i int) { check(p.ProduceSync(r.ctx, record(i, 200)).FirstErr()) }
		},
	}, {
		Protocol: Kafka, Name: "500-partitions", Goals: [2]float64{0.35, 0.4}, rate: 2000,
		About: "a record of 200 B, 2,000 a second over 500 partitions, read by a group of 4",
		setup: func(r *run) func(int, int) {
			p := r.topic(500, 1, 4, kgo.ProducerLinger(5*time.Millisecond))
			return func(_, i int) { p.Produce(r.ctx, record(i, 200), r.produced) }
		},
	}, {
		Protocol: Kafka, Name: "20-groups", Goals: [2]float64{0.5, 0.45}, rate: 500, yield: 20,
		About: "a delivery of 200 B, 500 records a second to 20 groups",
		setup: func(r *run) func(int, int) {
			p := r.topic(12, 20, 1)
			return func(_, i int) { p.Produce(r.ctx, record(i, 200), r.produced) }
		},
	}, {
		Protocol: Kafka, Name: "idle", Goals: [2]float64{0.15, 0.15},
		About: "a second in which 10 groups poll 300 empty partitions",
		setup: func(r *run) func(int, int) {
			r.topic(300, 10, 1, kgo.FetchMaxWait(500*time.Millisecond))
			return func(int, int) {
				time.Sleep(time.Second)
				r.arrive()
			}
		},
	}, {
		Protocol: Kafka, Name: "commit-each", Goals: [2]float64{0.5, 0.4},
		About: "the commit of one offset, which its client waits for",
		setup: commits,
	},
	flow("1K", kgo.NoCompression(), 0.7), flow("zstd", kgo.ZstdCompression(), 0.9),
	flow("lz4", kgo.Lz4Compression(), 0.75),
}

func flow(name string, codec kgo.CompressionCodec, clusterGoal float64) Load {
	const batch = 1000
	return Load{
		Protocol: Kafka, Name: "flow-" + name, Goals: [2]float64{0.9, clusterGoal}, yield: batch,
		About: "a record of 1 KiB at full speed over 6 partitions, read by a group",
		setup: func(r *run) func(int, int) {
			p := r.topic(6, 1, 1, kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(5*time.Millisecond))
			var records [batch]kgo.Record
			for i := range records {
				records[i] = *record(i, 1<<10)
			}
			return func(int, int) {
				for _, one := range records {
					p.Produce(r.ctx, &one, r.produced)
				}
			}
		},
	}
}

func commits(r *run) func(int, int) {
	c := r.topic(1, 0, 0, kgo.MaxVersions(topicNames()))
	return func(_, i int) {
		request := kmsg.NewPtrOffsetCommitRequest()
		request.Group, request.Topics = r.name, []kmsg.OffsetCommitRequestTopic{{
			Topic: r.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(i), LeaderEpoch: -1}},
		}}
		for {
			err := kerr.ErrorForCode(must(request.RequestWith(r.ctx, c)).Topics[0].Partitions[0].ErrorCode)
			if i > 0 || !kerr.IsRetriable(err) { // the coordinator may not know the topic at first
				check(err)
				break
			}
		}
		r.arrive()
	}
}

// topicNames limits commits to the versions that name their topics.
func topicNames() *kversion.Versions {
	v := kversion.Stable()
	v.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 9)
	return v
}

// topic creates the run's topic, starts the groups that read it, and returns a producer. All clients get the options.
func (r *run) topic(partitions int32, groups, members int, options ...kgo.Opt) *kgo.Client {
	p := r.kafkaClient(append([]kgo.Opt{
		kgo.DefaultProduceTopic(r.name), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, options...)...)
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{
		{Topic: r.name, NumPartitions: partitions, ReplicationFactor: int16(len(r.addrs))},
	}
	for { // Kafka's nodes accept clients before all have joined
		err := kerr.ErrorForCode(must(request.RequestWith(r.ctx, p)).Topics[0].ErrorCode)
		if err != kerr.InvalidReplicationFactor {
			check(err)
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	for i := range groups * members {
		group := kgo.ConsumerGroup(fmt.Sprint(r.name, "-", i/members))
		go r.poll(r.kafkaClient(append(options, group, kgo.ConsumeTopics(r.name))...)) // ends with the run
	}
	time.Sleep(time.Duration(members) * 2 * time.Second) // a rebalance would deliver records twice
	return p
}

func (r *run) poll(c *kgo.Client) {
	for r.ctx.Err() == nil {
		r.arrived.Add(int64(c.PollFetches(r.ctx).NumRecords()))
	}
}

func (r *run) kafkaClient(options ...kgo.Opt) *kgo.Client {
	c := must(kgo.NewClient(append(options,
		kgo.SeedBrokers(r.addrs...), kgo.MetadataMinAge(250*time.Millisecond), kgo.DisableClientMetrics())...))
	r.atEnd(c.Close)
	return c
}

func (r *run) produced(_ *kgo.Record, err error) {
	if err != nil {
		r.fail(err)
	}
}

func record(i, size int) *kgo.Record {
	return &kgo.Record{Key: fmt.Append(nil, i), Value: payload(i, size)}
}
