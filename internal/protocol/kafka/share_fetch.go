package kafka

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file has the requests of a share session. Sources: KIP-932, and KIP-1222 for renewing.

// The epochs that open and close a session.
const (
	sessionOpen  = 0
	sessionClose = -1
)

// The types of acknowledgements.
const (
	ackGap = iota // the offset was acquired, but had no record
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

// verdicts has the verdict for each type of acknowledgement that ends a lock.
var verdicts = [...]protocol.Verdict{
	ackGap: protocol.Ack, ackAccept: protocol.Ack, ackRelease: protocol.RejectRequeue, ackReject: protocol.Reject,
}

type (
	ackBatch    = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	shareResult = kmsg.ShareFetchResponseTopicPartition
)

// shareSession returns the session for a request, and counts the request. The error is a refusal.
func (c *conn) shareSession(group, member *string, epoch int32) (*shareSession, error) {
	s := c.share
	switch {
	case textOf(group) == "" || textOf(member) == "" || !validName(*group) || !validName(*member):
		return nil, refuse(invalidRequest, "the group and the member need ids, of at most %d bytes", groupNameMax)
	case epoch == sessionOpen:
		err := c.openShareSession(*group, *member)
		return c.share, err
	case s == nil || s.group != *group || s.member != *member:
		return nil, refuse(unknownShareSession, "the member has no share session on this connection")
	case epoch != sessionClose && epoch != s.epoch:
		return nil, refuse(invalidShareEpoch, "the share session expects the epoch %d", s.epoch)
	}
	s.epoch = max(s.epoch+1, 1) // it wraps around
	return s, nil
}

// finish ends a request with an epoch.
func (s *shareSession) finish(epoch int32) {
	if epoch == sessionClose {
		s.c.endShareSession()
		return
	}
	s.c.Flush()
	s.updateCharge()
}

func (c *conn) shareAcknowledge(req *kmsg.ShareAcknowledgeRequest, resp *kmsg.ShareAcknowledgeResponse) {
	if req.ShareSessionEpoch == sessionOpen {
		resp.ErrorCode, resp.ErrorMessage = invalidShareEpoch, new("only a ShareFetch opens a share session")
		return
	}
	s, err := c.shareSession(req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = outcomeOf(err)
		return
	}
	resp.AcquisitionLockTimeoutMillis = int32(s.lockTime.Milliseconds())
	for _, t := range req.Topics {
		results := kmsg.ShareAcknowledgeResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			batches := make([]ackBatch, len(p.AcknowledgementBatches))
			for i, b := range p.AcknowledgementBatches {
				batches[i] = ackBatch(b)
			}
			result := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.Partition}
			result.CurrentLeader.LeaderID, result.CurrentLeader.LeaderEpoch = -1, -1
			result.ErrorCode, result.ErrorMessage = outcomeOf(s.acknowledge(partitionID{t.TopicID, p.Partition},
				batches))
			results.Partitions = append(results.Partitions, result)
		}
		resp.Topics = append(resp.Topics, results)
	}
	s.finish(req.ShareSessionEpoch)
}

// acknowledge applies the acknowledgements for a partition, all or none. The error is a refusal.
func (s *shareSession) acknowledge(id partitionID, batches []ackBatch) error {
	p := s.partitions[id]
	if p == nil {
		p = new(sharePartition)
	}
	if err := p.checkAcknowledgements(batches); err != nil {
		return err
	}
	until := time.Now().Add(s.lockTime)
	s.c.Out.Lock()
	defer s.c.Out.Unlock()
	for _, b := range batches {
		for i := range b.LastOffset - b.FirstOffset + 1 {
			offset, how := b.FirstOffset+i, b.AcknowledgeTypes[min(i, int64(len(b.AcknowledgeTypes)-1))]
			if how == ackRenew {
				p.locks[offset] = recordLock{p.locks[offset].tag, until}
			} else {
				s.unlock(p, offset, verdicts[how])
			}
		}
	}
	return nil
}

// checkAcknowledgements returns a refusal unless the batches are valid, and each of their offsets has a lock.
func (p *sharePartition) checkAcknowledgements(batches []ackBatch) error {
	last, unknown := int64(-1), func(how int8) bool { return how < ackGap || how > ackRenew }
	for _, b := range batches {
		switch types := int64(len(b.AcknowledgeTypes)); {
		case b.FirstOffset <= last || b.LastOffset < b.FirstOffset:
			return refuse(invalidRequest, "the offsets of acknowledgements must ascend")
		case types != 1 && types-1 != b.LastOffset-b.FirstOffset || slices.ContainsFunc(b.AcknowledgeTypes, unknown):
			return refuse(invalidRequest, "an acknowledgement needs a valid type for all its offsets, or for each")
		}
		last = b.LastOffset
	}
	for _, b := range batches {
		for offset := b.FirstOffset; offset <= b.LastOffset; offset++ {
			if _, locked := p.locks[offset]; !locked {
				return refuse(invalidRecordState, "the member has no lock for the offset %d: it may have expired",
					offset)
			}
		}
	}
	return nil
}

// A shareRun is a ShareFetch that is being handled.
type shareRun struct {
	*shareSession
	results map[partitionID]*shareResult
	room    int  // bytes of records that the response may still take
	got     bool // the response has records
	urgent  bool // it has a new error
}

func (c *conn) shareFetch(req *kmsg.ShareFetchRequest, resp *kmsg.ShareFetchResponse) {
	s, err := c.shareSession(req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if err == nil {
		err = s.changePartitions(req)
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = outcomeOf(err)
		return
	}
	resp.AcquisitionLockTimeoutMillis = int32(s.lockTime.Milliseconds())
	run := shareRun{shareSession: s}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			id := partitionID{t.TopicID, p.Partition}
			if result := run.result(id); p.AcknowledgementBatches != nil {
				result.AcknowledgeErrorCode, result.AcknowledgeErrorMessage = outcomeOf(
					s.acknowledge(id, p.AcknowledgementBatches))
			}
		}
	}
	if req.ShareSessionEpoch != sessionClose {
		c.Flush() // a released record comes first
		run.urgent = s.connect()
		run.fetch(req)
	}
	s.finish(req.ShareSessionEpoch)
	topics := map[[16]byte]int{}
	for id, result := range run.results {
		if _, listed := topics[id.topic]; !listed {
			topics[id.topic] = len(resp.Topics)
			resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: id.topic})
		}
		t := &resp.Topics[topics[id.topic]]
		t.Partitions = append(t.Partitions, *result)
	}
}

// changePartitions adds and forgets the partitions of a request. After a refusal there is no session.
func (s *shareSession) changePartitions(req *kmsg.ShareFetchRequest) error {
	had := len(s.partitions)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			id := partitionID{t.TopicID, p.Partition}
			if s.partitions[id] == nil {
				container.Put(&s.partitions, id, &sharePartition{partitionID: id})
			}
			s.partitions[id].fetched = true
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, index := range t.Partitions {
			if p := s.partitions[partitionID{t.TopicID, index}]; p != nil {
				p.fetched = false
			}
		}
	}
	more := int64(len(s.partitions) - had)
	if more > 0 && (len(s.partitions) > sharePartitionsMax ||
		!s.c.HasMemory(more*sharePartitionMemory, "the user's share groups get no further partitions")) {
		s.c.endShareSession()
		return refuse(shareSessionLimit, "there is no room for the partitions of the share session")
	}
	return nil
}

// result returns the part of the response for a partition.
func (run *shareRun) result(id partitionID) *shareResult {
	if run.results[id] == nil {
		r := &shareResult{Partition: id.index, Records: []byte{}} // never null, as in a Fetch
		r.CurrentLeader.LeaderID, r.CurrentLeader.LeaderEpoch = -1, -1
		container.Put(&run.results, id, r)
	}
	return run.results[id]
}

// fetch waits for records, and adds them and the errors of partitions to the response.
func (run *shareRun) fetch(req *kmsg.ShareFetchRequest) {
	c := run.c
	if req.MaxRecords <= 0 || req.IsRenewAck {
		return
	}
	records := min(int(req.MaxRecords), locksMax-run.locks)
	if !c.HasMemory(int64(records)*lockMemory, "the user's share groups get fewer records") {
		records = 1 - min(run.locks, 1)
	}
	wanted := max(min(int(req.MaxBytes), fetchBytesMax), 1)
	run.setCredit(records, wanted)
	deadline := time.Now().Add(min(time.Duration(req.MaxWaitMillis)*time.Millisecond, fetchWaitMax))
	c.await(deadline, func() bool {
		reserved := c.reserveRecords(wanted)
		room := min(wanted, reserved)
		run.room = room
		for _, p := range run.partitions { // the order of a map gives each its turn
			if run.room > 0 && p.isActive() {
				run.send(p)
			}
		}
		c.addCharge(room - run.room - reserved)
		return run.got || run.urgent || reserved == 0
	})
	run.setCredit(0, 0)
	for id, p := range run.partitions {
		if p.err != nil {
			result := run.result(id)
			result.ErrorCode, result.ErrorMessage = shareCode(p.err), messageOf(p.err)
		}
	}
}

// shareCode returns the code for the error of a partition. Java's client retries after the codes for a leader or a
// topic, reports a missing permission, and takes the other codes for a fault of its own.
func shareCode(err error) int16 {
	switch code := codeOf(err, notLeader); code {
	case int16(groups.NotAuthorized):
		return topicNotAuthorized
	case requestTimedOut:
		return notLeader
	default:
		return code
	}
}

// send adds the records that have arrived for p to the response, as far as there is room.
func (run *shareRun) send(p *sharePartition) {
	c, list := run.c, run.takeArrived(p)
	if len(list) == 0 {
		return
	}
	parts := []fetchPart{{queue: p.stream, err: c.Access().MayRead(auth.Queue, p.stream.Name())}}
	c.openFetchers(parts)
	p.err = parts[0].err
	if p.err == nil {
		parts[0].fetcher.used = true
		list, p.err = run.read(p, parts[0].fetcher.Fetcher, list)
	}
	if p.err != nil {
		run.urgent = true
		run.settle(list, protocol.Release)
		return
	}
	c.Out.Lock()
	p.arrived = append(p.arrived, list...)
	c.Out.Unlock()
}

// recordOverhead is a guess at the bytes of a record besides its value. Too low a guess costs one more read.
const recordOverhead = 32

// read adds the batches with some records to the response. It returns the records for which there is no room, or which
// this node's copy of the stream does not have yet.
func (run *shareRun) read(p *sharePartition, f *stream.Fetcher, list []acquired) (rest []acquired, err error) {
	ctx, cancel := run.c.streamContext()
	defer cancel()
	for len(list) > 0 && run.room > 0 {
		b, size := stream.Batches{End: list[0].offset}, 0
		for i := 0; i < len(list) && list[i].offset == b.End+uint64(i); i++ {
			size += int(list[i].size) + recordOverhead
		}
		err := f.Fetch(ctx, stream.FetchLimit{Bytes: min(size, run.room), AtLeast: true}, &b)
		had, result := len(list), run.result(p.partitionID)
		result.Records = slices.Grow(result.Records, b.Bytes)
		for _, part := range b.Parts {
			batch, more, ok := recordbatch.Cut(part.Data)
			for ; ok && run.room > 0; batch, more, ok = recordbatch.Cut(more) {
				list = run.addBatch(p, batch, list)
			}
		}
		b.Release()
		if errors.Is(err, stream.ErrOutOfRange) && len(list) > 0 && list[0].offset < b.First {
			list = run.skipBefore(p, b.First, list)
		} else if err != nil {
			return list, err
		}
		if len(list) == had {
			f.Await()
			break
		}
	}
	return list, nil
}

// addBatch adds a batch to the response if it has some of the records in list, and returns the later records. Only a
// compressed batch keeps its other records, which the client skips.
func (run *shareRun) addBatch(p *sharePartition, b recordbatch.Batch, list []acquired) []acquired {
	list = run.skipBefore(p, b.Offset(), list)
	if b.IsControl() {
		return run.skipBefore(p, b.End(), list)
	}
	n := countBefore(list, b.End())
	if n == 0 {
		return list
	}
	if next, base := list[:n], b.Offset(); n < b.Count() && !b.IsCompressed() {
		filtered, _, err := b.Filter(func(r *recordbatch.Record) bool {
			next = next[countBefore(next, base+uint64(r.Delta)):]
			return len(next) > 0 && next[0].offset == base+uint64(r.Delta)
		})
		switch {
		case err != nil: // the client gets the batch as it is, and reports it
		case filtered == nil:
			return run.skipBefore(p, b.End(), list)
		default:
			b = filtered
		}
	}
	result := run.result(p.partitionID)
	result.Records, run.room, run.got = append(result.Records, b...), run.room-len(b), true
	for _, r := range list[:n] {
		offset, ranges := int64(r.offset), result.AcquiredRecords
		switch i := len(ranges) - 1; {
		case i >= 0 && ranges[i].LastOffset == offset: // it has come again, see lock
		case i >= 0 && ranges[i].LastOffset == offset-1 && ranges[i].DeliveryCount == r.count:
			ranges[i].LastOffset++
		default:
			result.AcquiredRecords = append(ranges, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset: offset, LastOffset: offset, DeliveryCount: r.count,
			})
		}
	}
	run.lock(p, list[:n])
	return list[n:]
}

// countBefore returns the number of the records in list that precede an offset.
func countBefore(list []acquired, offset uint64) (n int) {
	for n < len(list) && list[n].offset < offset {
		n++
	}
	return n
}

// skipBefore settles the records in list that precede an offset, and returns the others. The stream has removed these
// records since their subscription read them. They were deleted or replaced, so they must not become dead letters.
func (run *shareRun) skipBefore(p *sharePartition, offset uint64, list []acquired) []acquired {
	n := countBefore(list, offset)
	if n > 0 {
		run.settle(list[:n], protocol.Ack)
		run.c.Warn("records of a share group skipped", "their stream no longer has them",
			"group", run.group, "stream", p.stream.Name(), "records", n)
	}
	return list[n:]
}
