package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A partition is a partition of both brokers.
type partition struct {
	topic         string
	index, leader int32 // leader: of the source

	first, end int64 // of the source in this round; end is its stable offset
	next       int64 // at which the copy goes on; -1: unknown

	checked     int64 // offset up to which the copy has been counted
	unchecked   int64 // records that this run has copied from there on
	copied      int64 // records that this run has copied
	missed      int64 // offsets that the source's retention has removed before they were copied
	unexplained int64 // copied records that a count has not found, although retention had not reached them
}

func (p *partition) String() string {
	return fmt.Sprintf("%s, partition %d", topicName(p.topic), p.index)
}

const (
	partitionsAtOnce = 8
	copyBytes        = 1 << 20 // of a Fetch, and about of a batch before its compression
	copyAttempts     = 5       // without progress
	readCommitted    = 1       // an isolation level
)

// The times in ListOffsets that stand for the ends.
const latest, earliest = -1, -2

// askEnds calls found with one end of each of some partitions.
func askEnds(
	ctx context.Context, cl *kgo.Client, all []*partition, which int64, level int8, found func(*partition, int64),
) error {
	req, byName := kmsg.NewPtrListOffsetsRequest(), map[string]map[int32]*partition{}
	req.IsolationLevel = level
	for _, p := range all {
		if byName[p.topic] == nil {
			byName[p.topic] = map[int32]*partition{}
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic})
		}
		byName[p.topic][p.index] = p
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions,
			kmsg.ListOffsetsRequestTopicPartition{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: which})
	}
	if all == nil {
		return nil
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, got := range t.Partitions {
			p := byName[t.Topic][got.Partition]
			if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
				return fmt.Errorf("%v: %w", p, err)
			}
			found(p, got.Offset)
		}
	}
	return nil
}

func (k *kafkaMigration) allPartitions() (all []*partition) {
	for _, topic := range slices.Sorted(maps.Keys(k.partitions)) {
		all = append(all, k.partitions[topic]...)
	}
	return all
}

// readEnds sets the extents of all partitions in the source.
func (k *kafkaMigration) readEnds(ctx context.Context) error {
	all := k.allPartitions()
	return cmp.Or(askEnds(ctx, k.old, all, earliest, readCommitted, func(p *partition, at int64) { p.first = at }),
		askEnds(ctx, k.old, all, latest, readCommitted, func(p *partition, at int64) { p.end = at }))
}

func (k *kafkaMigration) copyRecords(ctx context.Context) error {
	if err := k.readEnds(ctx); err != nil {
		return err
	}
	var mu sync.Mutex // guards k and done
	var copies errgroup.Group
	var done, total uint64
	all := slices.DeleteFunc(k.allPartitions(), func(p *partition) bool { return p.next >= p.end })
	for _, p := range all {
		total += uint64(max(p.end-max(p.first, p.next), 0))
	}
	copies.SetLimit(partitionsAtOnce)
	for _, p := range all {
		copies.Go(func() error { // ends with the copy, or with ctx
			err := k.copyPartition(ctx, p, func(offsets int64) {
				mu.Lock()
				defer mu.Unlock()
				done = min(done+uint64(offsets), total)
				k.Progress("records", done, total)
			})
			mu.Lock()
			defer mu.Unlock()
			if err != nil && ctx.Err() == nil {
				k.fail(p.String(), "not all is copied: %v", err)
			} else if k.failed[p.String()] && err == nil {
				k.note(p.String(), "is copied again")
			}
			return nil
		})
	}
	_ = copies.Wait() // no task fails
	return ctx.Err()
}

var errWrittenHere = errors.New("other records have taken its offsets here. Producers must not write to both brokers")

// copyPartition copies up to p.end. After an error it asks this broker how far the copy has got.
func (k *kafkaMigration) copyPartition(ctx context.Context, p *partition, progress func(offsets int64)) (err error) {
	for failures := 0; p.next < p.end && failures < copyAttempts && ctx.Err() == nil && err != errWrittenHere; {
		time.Sleep(time.Duration(failures*failures) * 50 * time.Millisecond)
		had := p.next
		if p.next < 0 {
			err = k.resume(ctx, p)
		} else {
			err = k.copySome(ctx, p)
			progress(max(p.next-had, 0))
		}
		if err != nil {
			p.next, failures = -1, failures+1
		} else if had >= 0 {
			failures = 0
		}
	}
	return cmp.Or(err, ctx.Err())
}

// resume sets p.next to the end of the copy, if its last record up to p.end has come from a migration.
func (k *kafkaMigration) resume(ctx context.Context, p *partition) error {
	var first, end int64
	one := []*partition{p}
	if err := cmp.Or(askEnds(ctx, k.new, one, earliest, 0, func(_ *partition, at int64) { first = at }),
		askEnds(ctx, k.new, one, latest, 0, func(_ *partition, at int64) { end = at })); err != nil {
		return err
	}
	next := min(end, p.end)
	if next > first {
		got, err := fetch(ctx, k.new, p, next-1, 0)
		if err != nil {
			return err
		}
		b, _, ok := recordbatch.Cut(got.RecordBatches)
		if ok && int64(b.Offset()) < next && !b.KeepsOffsets() && !isFiller(b) {
			return errWrittenHere
		}
	}
	p.next, p.checked, p.unchecked = next, next, 0 // a batch whose answer was lost has not been counted
	return nil
}

// isFiller reports whether b is the marker that this broker sends in place of offsets without records.
func isFiller(b recordbatch.Batch) bool {
	producer, _, _ := b.Producer()
	return b.IsControl() && producer < 0
}

// fetch returns the batches of p from an offset on.
func fetch(
	ctx context.Context, from kmsg.Requestor, p *partition, offset int64, level int8,
) (*kmsg.FetchResponseTopicPartition, error) {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.index, offset, copyBytes
	req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = level, 100, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	resp, err := req.RequestWith(ctx, from)
	switch {
	case err != nil:
		return nil, err
	case len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0:
		return nil, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errors.New("the response lacks the partition"))
	}
	got := &resp.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}

var decompressor = kgo.DefaultDecompressor()

// copySome copies the committed records of one Fetch.
func (k *kafkaMigration) copySome(ctx context.Context, p *partition) error {
	if p.next == 0 && p.first > 0 { // a new partition here can begin anywhere
		p.next, p.checked = p.first-1, p.first
		return k.write(ctx, p, nil, p.first)
	}
	if p.next < p.first {
		p.missed += p.first - p.next
		return k.write(ctx, p, nil, p.first)
	}
	got, err := fetch(ctx, k.old.Broker(int(p.leader)), p, p.next, readCommitted)
	if err != nil {
		return err
	}
	options := kgo.ProcessFetchPartitionOpts{
		Offset: p.next, IsolationLevel: kgo.ReadCommitted(), Topic: p.topic, Partition: p.index,
	}
	fetched, next := kgo.ProcessFetchPartition(options, got, decompressor, nil)
	if next <= p.next {
		return cmp.Or(fetched.Err, fmt.Errorf("the old broker has no record for offset %d", p.next))
	}
	return k.write(ctx, p, fetched.Records, next)
}

// write stores the offsets from p.next up to end, of which some have records.
func (k *kafkaMigration) write(ctx context.Context, p *partition, records []*kgo.Record, end int64) error {
	for p.next < end {
		upTo, w, n := min(end, p.next+recordbatch.SpanMax), recordbatch.Begin(nil, uint64(p.next)), 0
		var r recordbatch.Record
		for size := 0; n < len(records) && records[n].Offset < upTo; n++ {
			from := records[n]
			r.Delta, r.Time, r.Key, r.Value = int(from.Offset-p.next), from.Timestamp.UnixMilli(), from.Key, from.Value
			r.Headers = r.Headers[:0]
			for _, h := range from.Headers {
				r.Headers = recordbatch.AppendHeader(r.Headers, h.Key, h.Value)
			}
			size += len(r.Key) + len(r.Value) + len(r.Headers)
			if size > copyBytes && n > 0 {
				break
			}
			w.Add(&r)
		}
		var codec uint8
		if n > 0 { // the batch ends with its last record, because that is where librdkafka puts its position
			codec, upTo = records[0].Attrs.CompressionType(), records[n-1].Offset+1
		}
		if err := k.produce(ctx, p, w.EndCopy(uint64(upTo), codec)); err != nil {
			return err
		}
		records, p.next = records[n:], upTo
		p.copied, p.unchecked = p.copied+int64(n), p.unchecked+int64(n)
	}
	return nil
}

func (k *kafkaMigration) produce(ctx context.Context, p *partition, batch []byte) error {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.Topics = -1, []kmsg.ProduceRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.index, Records: batch}}},
	}
	resp, err := req.RequestWith(ctx, k.new)
	if err != nil {
		return err
	}
	got := resp.Topics[0].Partitions[0]
	return kafkaError(got.ErrorCode, got.ErrorMessage)
}

// compare counts the records here that this run has copied, and says how a topic stands.
func (k *kafkaMigration) compare(ctx context.Context, topic string) error {
	var copied, gone, unexplained, missed, lacking int64
	for _, p := range k.partitions[topic] {
		found, truncated, err := k.count(ctx, p)
		if err != nil {
			return fmt.Errorf("%v: %w", p, err)
		}
		copied, gone, missed = copied+p.copied, gone+p.unchecked-found, missed+p.missed
		if !truncated {
			p.unexplained += p.unchecked - found
		}
		unexplained += p.unexplained
		lacking += max(p.end-max(p.next, p.first), 0)
		p.checked, p.unchecked = p.next, 0
	}
	if unexplained > 0 {
		if compacts, err := k.compactsHere(ctx, topic); err != nil {
			return err
		} else if !compacts {
			k.fail(topicName(topic), "%d records copied, but %d of them are missing here", copied, unexplained)
			return nil
		}
	}
	text := fmt.Sprintf("%d records copied", copied)
	if gone != 0 {
		text += fmt.Sprintf(", of which compaction or retention has removed %d here", gone)
	}
	switch {
	case k.partitions[topic] == nil:
	case lacking > 0:
		k.fail(topicName(topic), "%s; up to %d are missing", text, lacking)
	case missed > 0:
		k.fail(topicName(topic), "%s; the old broker had removed up to %d others before they were copied", text, missed)
	default:
		k.note(topicName(topic), "%s; each partition has the old broker's offsets up to its end", text)
	}
	return nil
}

// compactsHere reports whether a topic is compacted here, by its setting or by a policy.
func (k *kafkaMigration) compactsHere(ctx context.Context, topic string) (bool, error) {
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		ConfigNames: []string{topicconfig.CleanupPolicy},
	}}}).RequestWith(ctx, k.new)
	if err != nil {
		return false, err
	}
	compacts := func(s kmsg.DescribeConfigsResponseResourceConfig) bool {
		return s.Value != nil && strings.Contains(*s.Value, "compact")
	}
	r := &resp.Resources[0]
	return slices.ContainsFunc(r.Configs, compacts), kafkaError(r.ErrorCode, r.ErrorMessage)
}

// count returns the number of records here from p.checked to p.next, and reports whether retention has reached them.
func (k *kafkaMigration) count(ctx context.Context, p *partition) (n int64, truncated bool, _ error) {
	for at := p.checked; at < p.next; {
		got, err := fetch(ctx, k.new, p, at, 0)
		if err == kerr.OffsetOutOfRange && got.LogStartOffset > at {
			at, truncated = got.LogStartOffset, true
			continue
		}
		if err != nil {
			return 0, false, err
		}
		for b, rest, ok := recordbatch.Cut(got.RecordBatches); ok && at < p.next; b, rest, ok = recordbatch.Cut(rest) {
			at = int64(b.End())
			if at <= p.next && !b.IsControl() {
				n += int64(b.Count())
			}
		}
	}
	return n, truncated, nil
}
