package kafka

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file has the requests about transactions. The node names no feature transaction.version, so all clients use
// version 1.

// transactionTimeoutMax is the longest timeout of a transaction, in milliseconds. Flink asks for this much.
const transactionTimeoutMax = 3_600_000

// stillWaits returns a function that reports whether the client may still wait for the request being handled. After a
// long wait the client has to ask again, because the network may have lost its hang-up.
func (c *conn) stillWaits() func() bool {
	const waitMax = 5 * time.Second
	began := time.Now()
	return func() bool { return time.Since(began) <= waitMax && !c.ProbeHangUp() }
}

// transact makes a write about a transactional id. fencedFrom is the first version of the request that has the code
// PRODUCER_FENCED.
func (c *conn) transact(r *groups.Request, fencedFrom int16) (groups.Transaction, int16) {
	switch id := r.Transaction.ID; {
	case id == "" || !validName(id):
		return groups.Transaction{}, invalidRequest
	case !validName(r.Group):
		return groups.Transaction{}, invalidGroupID
	}
	t, code := groups.Transact(c.Access(), r, c.stillWaits())
	if code == groups.ProducerFenced && c.header.version < fencedFrom {
		return t, invalidProducerEpoch
	}
	return t, int16(code)
}

func about(op groups.Operation, id string, producer int64, epoch int16) *groups.Request {
	return &groups.Request{Operation: op,
		Transaction: &groups.TransactionRequest{ID: id, Producer: producer, Epoch: epoch}}
}

// initProducerID hands out a random id. Ids count for each user and each partition, so 63 bits do not repeat in
// practice, and the nodes need not agree on anything. As in Kafka, an idempotent producer that names its old id gets a
// new id.
func (c *conn) initProducerID(req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	if req.TransactionalID == nil {
		resp.ProducerID = rand.Int64()
		return
	}
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if req.TransactionTimeoutMillis <= 0 || req.TransactionTimeoutMillis > transactionTimeoutMax {
		resp.ErrorCode = invalidTransactionTimeout
		return
	}
	r := about(groups.InitProducer, *req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	r.Transaction.Timeout = req.TransactionTimeoutMillis
	t, code := c.transact(r, 4)
	resp.ErrorCode = code
	if code == 0 {
		resp.ProducerID, resp.ProducerEpoch = t.Producer, t.Epoch
	}
}

// addPartitions adds all partitions to a transaction, or none.
func (c *conn) addPartitions(req *kmsg.AddPartitionsToTxnRequest, resp *kmsg.AddPartitionsToTxnResponse) {
	r, outcome := about(groups.AddStreams, req.TransactionalID, req.ProducerID, req.ProducerEpoch), int16(0)
	for _, t := range req.Topics {
		results := make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic, Partitions: results})
		for i, index := range t.Partitions {
			_, q, err := c.partition(topicRef{name: t.Topic}, index, broker.Access.MayWrite)
			results[i].Partition, results[i].ErrorCode = index, groupCode(err)
			if err != nil {
				outcome = notAttempted
			} else {
				r.Transaction.Streams = append(r.Transaction.Streams, groups.OffsetIn(q))
			}
		}
	}
	if outcome == 0 {
		_, outcome = c.transact(r, 2)
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, outcome)
		}
	}
}

// addOffsets only begins a transaction: the groups have the same coordinator.
func (c *conn) addOffsets(req *kmsg.AddOffsetsToTxnRequest, resp *kmsg.AddOffsetsToTxnResponse) {
	_, resp.ErrorCode = c.transact(about(groups.AddStreams, req.TransactionalID, req.ProducerID, req.ProducerEpoch), 2)
}

func (c *conn) commitInTransaction(req *kmsg.TxnOffsetCommitRequest, resp *kmsg.TxnOffsetCommitResponse) {
	const never = 1 << 14
	r := about(groups.AddOffsets, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	r.Group, r.Member, r.Generation = req.Group, memberID(req.MemberID, req.InstanceID), req.Generation
	var codes []*int16 // of r.Offsets
	for _, t := range req.Topics {
		results := make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, Partitions: results})
		for i, p := range t.Partitions {
			results[i].Partition = p.Partition
			results[i].ErrorCode = c.addOffset(r, topicRef{name: t.Topic}, p.Partition, p.Offset, p.Metadata)
			if results[i].ErrorCode == 0 {
				codes = append(codes, &results[i].ErrorCode)
			}
		}
	}
	if len(codes) > 0 {
		_, outcome := c.transact(r, never)
		for _, code := range codes {
			*code = outcome
		}
	}
}

func (c *conn) endTransaction(req *kmsg.EndTxnRequest, resp *kmsg.EndTxnResponse) {
	r := about(groups.EndTransaction, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	r.Transaction.Commit = req.Commit
	_, resp.ErrorCode = c.transact(r, 2)
}

// findTransaction sets the transaction of a Produce with a transactional id. Like groups.Transact, it passes on nothing
// that the client has given up. The result is false if the connection is closing.
func (c *conn) findTransaction(req *produceRequest) bool {
	if req.transactionalID == "" || !validName(req.transactionalID) {
		return true
	}
	streams, waits := []groups.Offset{}, c.stillWaits()
	for _, part := range req.parts {
		if _, q, err := c.partition(part.topic, part.partition, broker.Access.MayWrite); err == nil {
			streams = append(streams, groups.Offset{Number: q.Number()})
		}
	}
	t, code := groups.DescribeID(c.Access(), req.transactionalID, streams)
	req.transaction, req.transactionCode = &t, code
	if !waits() {
		c.turnAway(nil)
	}
	return c.phase != closing
}

// transactionOf returns the stream.RecordBatch.Transaction for a batch of p in the stream q.
func (p *produceRequest) transactionOf(b recordbatch.Batch, q *broker.Queue) (uint64, error) {
	producer, epoch, _ := b.Producer()
	switch t := p.transaction; {
	case !b.IsTransactional():
		return 0, nil
	case t == nil || p.transactionCode == groups.TransactionNotAuthorized:
		return 0, refuse(int16(groups.TransactionNotAuthorized), "the request has no transactional id of this user")
	case p.transactionCode != groups.OK: // as in Kafka, because all clients repeat a batch after this code
		return 0, refuse(notEnoughReplicas, "the transaction's coordinator does not answer")
	case t.Check(producer, epoch) == groups.ProducerFenced:
		return 0, refuse(invalidProducerEpoch,
			"a newer producer has the transactional id, or the transaction's time is over")
	case t.Check(producer, epoch) != groups.OK:
		return 0, refuse(int16(groups.UnknownProducer), "the transactional id has another producer id, or none")
	case t.State != groups.Ongoing || !t.Has(q.Number()):
		return 0, refuse(int16(groups.InvalidTransactionState), "the partition is not part of an open transaction")
	default:
		return t.Number, nil
	}
}

var transactionStates = []groups.State{
	groups.Empty, groups.Ongoing, groups.PrepareCommit, groups.PrepareAbort, groups.CompleteCommit,
	groups.CompleteAbort,
	"Dead", "PrepareEpochFence", // which Warren does not need
}

func (c *conn) listTransactions(req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) {
	pattern, err := compileWhole(cmp.Or(textOf(req.TransactionalIDPattern), "(?s).*"))
	if err != nil {
		resp.ErrorCode = invalidRegex
		return
	}
	for _, state := range req.StateFilters {
		if !slices.Contains(transactionStates, groups.State(state)) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	if !c.answersLists() {
		return
	}
	list, code := groups.ListIDs(c.Access(), c.Pace)
	if code != groups.OK {
		resp.ErrorCode = coordinatorNotAvailable
		return
	}
	states, producers := unique(req.StateFilters, itself), slices.Sorted(slices.Values(req.ProducerIDFilters))
	states = states[:min(len(states), 2*len(transactionStates))]
	for _, t := range list {
		c.Pace()
		_, named := slices.BinarySearch(producers, t.Producer)
		old := req.DurationFilterMillis < 0 || t.IsOpen() && clock.Millis()-t.Began > req.DurationFilterMillis
		if (named || producers == nil) && old && passes(states, string(t.State)) && pattern.MatchString(t.ID) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: t.ID, ProducerID: t.Producer, TransactionState: string(t.State),
			})
		}
	}
}

func (c *conn) describeTransactions(req *kmsg.DescribeTransactionsRequest, resp *kmsg.DescribeTransactionsResponse) {
	finder := topic.NewFinder(c.Access().VHost)
	for _, id := range unique(req.TransactionalIDs, itself) {
		t, code := groups.Transaction{}, groups.Loading
		if !c.charge.described || !c.Out.Overdrawn() { // as in conn.describe
			t, code = groups.DescribeID(c.Access(), id, nil)
		}
		d := kmsg.DescribeTransactionsResponseTransactionState{
			ErrorCode: int16(code), TransactionalID: id, State: string(t.State), TimeoutMillis: t.Timeout,
			StartTimestamp: cmp.Or(t.Began, -1), ProducerID: t.Producer, ProducerEpoch: t.Epoch,
		}
		if code == groups.OK && (t.State == "" || t.ID != id) {
			d.ErrorCode = unknownTransactionalID
		}
		byTopic := map[string]int{}
		for _, p := range t.Partitions(finder) {
			if p.Topic == "" || !topic.MaySee(c.Access(), p.Stream.Name()) {
				continue
			}
			if _, listed := byTopic[p.Topic]; !listed {
				byTopic[p.Topic] = len(d.Topics)
				d.Topics = append(d.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
			}
			one := &d.Topics[byTopic[p.Topic]]
			one.Partitions = append(one.Partitions, int32(p.Index))
		}
		c.addCharge(itemMemory * len(t.Streams))
		c.charge.described = true
		resp.TransactionStates = append(resp.TransactionStates, d)
	}
}
