package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/queue/stream"
)

// This file has the requests about the two ends of partitions.

// The times in ListOffsets that have a meaning of their own.
const (
	latest        = -1
	earliest      = -2
	highestTime   = -3
	earliestLocal = -4
)

// askStreams returns the context and the group for a request that asks many streams. The caller must call wait.
func (c *conn) askStreams() (ask func(func(context.Context)), wait func()) {
	ctx, cancel := c.streamContext()
	tasks := new(errgroup.Group)
	tasks.SetLimit(streamsAtOnce)
	ask = func(f func(context.Context)) {
		tasks.Go(func() error { // ends with ctx at the latest
			f(ctx)
			return nil
		})
	}
	return ask, func() {
		_ = tasks.Wait() // no task fails
		cancel()
	}
}

func (c *conn) listOffsets(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	ask, wait := c.askStreams()
	defer wait()
	for _, t := range req.Topics {
		results := make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: results})
		for i, p := range t.Partitions {
			result := &results[i]
			result.Default()
			_, q, err := c.partition(topicRef{name: t.Topic}, p.Partition, broker.Access.MayRead)
			result.Partition, result.ErrorCode = p.Partition, codeOf(err, notLeader)
			if err == nil {
				ask(func(ctx context.Context) {
					err := findOffset(ctx, q.AsStream(), p.Timestamp, req.IsolationLevel != 0, result)
					result.ErrorCode = codeOf(err, notLeader)
				})
			}
		}
	}
}

// findOffset sets the offset for a time, and the time of its record. Both stay -1 if there is no such record. With
// committed the partition ends at its stable offset.
func findOffset(
	ctx context.Context, st *stream.Stream, t int64, committed bool, to *kmsg.ListOffsetsResponseTopicPartition,
) error {
	e, err := st.Extent(ctx)
	end := e.Next
	if committed {
		end = max(e.First, e.Stable())
	}
	switch {
	case err != nil:
		return err
	case t == latest:
		to.Offset = int64(end)
		return nil
	case t == earliest || t == earliestLocal:
		to.Offset = int64(e.First)
		return nil
	case t == highestTime:
		t = stream.LatestTime
	case t < 0 || t == stream.LatestTime: // the other negative times ask about tiered storage
		return nil
	}
	found, ok, err := st.OffsetAt(ctx, t)
	if ok && (found.Offset < end || !committed) {
		to.Offset, to.Timestamp = int64(found.Offset), found.Time
	}
	return err
}

func (c *conn) deleteRecords(req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	ask, wait := c.askStreams()
	defer wait()
	for _, t := range req.Topics {
		results := make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.DeleteRecordsResponseTopic{Topic: t.Topic, Partitions: results})
		for i, p := range t.Partitions {
			result := &results[i]
			topic, q, err := c.partition(topicRef{name: t.Topic}, p.Partition, broker.Access.MayConfigure)
			var done func(error) error
			if err == nil {
				done, err = c.Access().Admit(admission.DeleteRecords, q.Name())
			}
			if err == nil && !topic.Config().Cleans("delete") {
				err = refuse(policyViolation, "%s of the topic does not have delete", topicconfig.CleanupPolicy)
			}
			result.Partition, result.LowWatermark, result.ErrorCode = p.Partition, -1, codeOf(err, notLeader)
			if err == nil {
				ask(func(ctx context.Context) {
					first, err := deleteBefore(ctx, q.AsStream(), p.Offset)
					result.LowWatermark, result.ErrorCode = first, codeOf(done(err), notLeader)
				})
			}
		}
	}
}

// deleteBefore deletes the records before an offset, or all records for latest. It returns the new first offset.
func deleteBefore(ctx context.Context, st *stream.Stream, offset int64) (first int64, err error) {
	e, err := st.Extent(ctx)
	if offset == latest {
		offset = int64(e.Next)
	}
	switch {
	case err != nil:
	case offset < 0 || offset > int64(e.Next):
		err = refuse(offsetOutOfRange, "the offset is beyond the end")
	case offset > int64(e.First):
		err = st.DeleteBefore(ctx, uint64(offset))
	}
	if err != nil {
		return -1, err
	}
	return max(offset, int64(e.First)), nil
}
