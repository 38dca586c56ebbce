package stream

import (
	"context"
	"maps"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// QueryTracking returns a publisher's highest id or a consumer's stored offset, as the user key.Owner sees it (see
// queue.Tracker). ok is false if the stream has no such record. The answer covers everything that was submitted before,
// so QueryTracking waits until that is committed, or until ctx ends. If the leader fails after that, QueryTracking
// waits like any request to a queue. The error is that of ctx, or an error for the client.
func (st *Stream) QueryTracking(ctx context.Context, key chunk.Key) (value uint64, ok bool, err error) {
	if _, err := st.awaitCommit(ctx); err != nil {
		return 0, false, err
	}
	more := &rpc.More{Name: []byte(key.Reference), User: []byte(key.Owner)}
	return st.host.Query(rpc.Message{Consumer: uint32(key.Kind), More: more}, func() (uint64, bool) {
		return st.lookup(key)
	})
}

// handleQuery answers the rpc.Query of a peer's QueryTracking.
func (st *Stream) handleQuery(p *queue.Peer, n *rpc.Message) {
	if n.More == nil {
		return
	}
	key := chunk.Key{Kind: chunk.Kind(n.Consumer), Reference: string(n.More.Name), Owner: string(n.More.User)}
	value, ok := st.lookup(key)
	p.Send(rpc.Message{Kind: rpc.Answer, Number: n.Number, Amount: value, Flags: rpc.Accepted.If(ok)})
}

// awaitCommit waits until everything that was submitted to the stream has an outcome, and reports whether the last
// chunk was stored. The error is that of ctx.
func (st *Stream) awaitCommit(ctx context.Context) (stored bool, err error) {
	return st.await(ctx, opBarrier, 0)
}

// await submits a command without items, and waits for its answer. The error is that of ctx.
func (st *Stream) await(ctx context.Context, op operation, number uint64) (stored bool, err error) {
	buf, passed := amqp.TightBuffer(0), make(barrier, 1)
	f := queue.NewFlusher()
	f.Stop = ctx.Done()
	e := CommandEncoder{slab: make([]byte, 0, commandMax)}
	m := e.wrap(buf, op, number, queue.Tracker{}, "", nil)
	f.Submit(st.host.Queue(), []queue.Event{queue.PublishCommand(m, passed, 0)})
	f.Close()
	buf.Release(1)
	select {
	case stored = <-passed:
		return stored, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// A barrier gets the answer to its publish. Its capacity is 1.
type barrier chan bool

// Confirmed implements Publisher.
func (b barrier) Confirmed(_ []uint64, ok bool) { b <- ok }

// TrackingRecords returns the committed tracking records, in the order of their last changes. leads is false, and there
// are no records, unless this node leads. TrackingRecords waits for the events that were submitted before, but not for
// their commit.
func (st *Stream) TrackingRecords() (all []chunk.TrackingRecord, leads bool) {
	var committed map[chunk.Key]trackedValue
	st.host.Do(func(int64) { committed, leads = maps.Clone(st.writer.tracking.committed), st.host.Proxy() == nil })
	if len(committed) == 0 { // as in most streams, all of which a node asks every few seconds
		return nil, leads
	}
	tr := tracking{committed: committed}
	for _, key := range tr.byAge() {
		all = append(all, chunk.TrackingRecord{Key: key, Value: tr.committed[key].value})
	}
	return all, leads
}

// DeleteTracking deletes the tracking records that satisfy which, except for the keep of them that have changed last.
// It returns the number of deleted records. It waits until the deletion is committed, or until ctx ends. This node must
// lead. The runner calls which. The error is that of ctx, or an error for the client.
func (st *Stream) DeleteTracking(ctx context.Context, which func(chunk.Key) bool, keep int) (n int, err error) {
	var term uint32
	if err := st.host.DoAsLeader(func(int64) {
		n, term = st.writer.tracking.forget(which, keep), st.host.Term()
		if n > 0 {
			st.writer.anyChunk()
		}
	}); err != nil || n == 0 {
		return 0, err
	}
	stored, err := st.awaitCommit(ctx)
	if err == nil {
		err = st.host.DoAsLeader(func(int64) { stored = stored && st.host.Term() == term })
	}
	if err == nil && !stored {
		err = amqp.Errorf(amqp.InternalError, "%s has not stored the deletion: ask again", st.host.Config())
	}
	return n, err
}
