package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// The kinds of producers.
const (
	idempotent = iota
	plain
)

// valueFormat makes a record's value from its route, the kind of its producer, and its number in the partition.
const valueFormat = "%q %d %d"

// pace is the time between two rounds of a client. It leaves the nodes some of a small machine's CPU time.
const pace = 20 * time.Millisecond

// startProducer starts a producer, whose client repeats each batch until the batch is acknowledged.
func (l *Load) startProducer(r *Route, kind int) {
	const burst = 4 // records for each partition in a round
	options := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MaxBufferedRecords(2 * burst * partitions),
		kgo.ProduceRequestTimeout(time.Second), kgo.UnknownTopicRetries(-1),
		kgo.StopProducerOnDataLossDetected(), // the client would otherwise hide a wrong sequence number
	}
	if kind == plain {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	c, ctx := r.Client(l.t, options...), l.t.Context()
	answered := func(record *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			l.fail("the record %s has failed: %v", record.Value, err)
			return
		}
		l.learn(record, "an acknowledgement")
		r.acknowledged[kind][record.Partition]++
	}
	l.producers.Go(func() { // ends with Finish, or with the test
		for number := 0; ctx.Err() == nil; number += burst {
			for i := range burst * partitions {
				value := fmt.Appendf(nil, valueFormat, r.name, kind, number+i/partitions)
				c.Produce(ctx, &kgo.Record{Topic: Topic, Partition: int32(i % partitions), Value: value}, answered)
			}
			select {
			case <-l.stopping:
				c.Flush(ctx)
				return
			case <-time.After(pace):
			}
		}
	})
}

// reading returns the options of a consumer that begins at the first offset, and never resets its position.
func reading() []kgo.Opt {
	return []kgo.Opt{
		kgo.ConsumeStartOffset(kgo.NoResetOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.FetchMaxWait(200 * time.Millisecond),
	}
}

// startMember starts a member of the group, which commits after each poll.
func (l *Load) startMember(r *Route) {
	const shortestSession = 6 * time.Second
	c, ctx := r.Client(l.t, append(reading(),
		kgo.ConsumeTopics(Topic), kgo.ConsumerGroup(Group), kgo.Balancers(kgo.RoundRobinBalancer()),
		kgo.SessionTimeout(shortestSession), kgo.RebalanceTimeout(2*time.Second),
		kgo.HeartbeatInterval(200*time.Millisecond),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
	)...), l.t.Context()
	l.others.Go(func() { // ends with the test
		for ctx.Err() == nil {
			poll, cancel := context.WithTimeout(ctx, 10*pace) // a failed commit is repeated without new records
			l.consume(r, c.PollFetches(poll))
			cancel()
			l.commit(c)
			c.AllowRebalance()
			time.Sleep(pace)
		}
	})
}

func (l *Load) consume(r *Route, fetches kgo.Fetches) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range fetches.Errors() {
		_, lost := errors.AsType[*kgo.ErrDataLoss](e.Err)
		if lost || errors.Is(e.Err, kerr.OffsetOutOfRange) {
			l.fail("%s: the member reads partition %d: %v", r.name, e.Partition, e.Err)
		}
	}
	for record := range fetches.RecordsAll() {
		l.learn(record, "a member")
		l.consumed[record.Partition][record.Offset] = true
	}
}

func (l *Load) commit(c *kgo.Client) {
	offsets := c.UncommittedOffsets()
	c.CommitOffsetsSync(l.t.Context(), offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			if err != nil || len(resp.Topics) == 0 {
				return
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, p := range resp.Topics[0].Partitions {
				if p.ErrorCode == 0 {
					l.committed[p.Partition] = max(l.committed[p.Partition], offsets[Topic][p.Partition].Offset)
				}
			}
		})
}

// startAuditor starts a client that compares a node's answers with what any client knew before the question.
func (l *Load) startAuditor(r *Route) {
	c, ctx := r.Client(l.t, kgo.RequestRetries(0), ByName()), l.t.Context()
	l.others.Go(func() { // ends with the test
		for round := 0; ctx.Err() == nil; round++ {
			l.mu.Lock()
			end, committed := l.end, l.committed
			l.mu.Unlock()
			p := int32(round % partitions)
			node := c.SeedBrokers()[0]
			offset, err1 := Committed(ctx, node, p)
			latest, err2 := latestOffset(ctx, node, p)
			err3 := fetchAt(ctx, node, p, end[p])
			l.mu.Lock()
			switch {
			case err1 == nil && max(offset, 0) < committed[p]:
				l.fail("%s: the group is at %d in partition %d, after a commit of %d", r.name, offset, p, committed[p])
			case err2 == nil && latest < end[p]:
				l.fail("%s: partition %d ends at %d, after it had %d records", r.name, p, latest, end[p])
			case errors.Is(err3, kerr.OffsetOutOfRange):
				l.fail("%s: offset %d of partition %d is out of range", r.name, end[p], p)
			case errors.Join(err1, err2, err3) == nil:
				r.audits++
			}
			l.mu.Unlock()
			time.Sleep(pace)
		}
	})
}

// Committed asks a node for the offset of Group in a partition of Topic; -1 if there is none.
func Committed(ctx context.Context, node kmsg.Requestor, partition int32) (int64, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.Topics = Group, []kmsg.OffsetFetchRequestTopic{{Topic: Topic, Partitions: []int32{partition}}}
	resp, err := req.RequestWith(ctx, node)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}

func latestOffset(ctx context.Context, node kmsg.Requestor, partition int32) (int64, error) {
	req, asked := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition, asked.Timestamp = partition, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}},
	}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}

// fetchAt returns the error of a Fetch that does not wait.
func fetchAt(ctx context.Context, node kmsg.Requestor, partition int32, offset int64) error {
	req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = partition, offset, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: Topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// ByName returns the option for a client whose own requests name topics, and have one group.
func ByName() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), 12)
	versions.SetMaxKeyVersion(int16(kmsg.OffsetFetch), 7)
	versions.SetMaxKeyVersion(int16(kmsg.OffsetCommit), 8)
	return kgo.MaxVersions(versions)
}
