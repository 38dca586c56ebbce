package queue

import "github.com/warrenmq/warren/queue/rpc"

// Delete deletes the queue, and returns the number of dropped messages that no consumer had. Consumers are notified
// through their sessions. If a condition is not met, nothing changes, and the error is for the client.
func (q *Queue) Delete(ifUnused, ifEmpty bool) (n int, err error) {
	c := q.startDelete(ifUnused, ifEmpty)
	if q.await(c) == callGone {
		return 0, q.Config().ErrGone()
	}
	return c.request.amount, c.request.err
}

func (q *Queue) startDelete(ifUnused, ifEmpty bool) *call {
	w := &request{kind: rpc.Delete, flags: rpc.IfUnused.If(ifUnused) | rpc.IfEmpty.If(ifEmpty)}
	return q.startCall(w, func(int64) { w.amount, w.err = q.destroy(ifUnused, ifEmpty) })
}

// A Deletion is a queue with the arguments of its Delete.
type Deletion struct {
	Queue             *Queue
	IfUnused, IfEmpty bool
}

// DeleteAll deletes different queues, up to the first queue that cannot be deleted. err is that queue's error, and the
// later queues are untouched. dropped has the result of Delete for each earlier queue; 0 if it was deleted already.
//
// Deletions without conditions share their round trips to the leaders. A deletion with a condition may fail, so the
// next deletion waits for its result.
func DeleteAll(list []Deletion) (dropped []int, err error) {
	for len(list) > 0 && err == nil {
		n := 1
		for n < len(list) && !list[n-1].IfUnused && !list[n-1].IfEmpty {
			n++
		}
		var counts []int
		counts, err = deleteTogether(list[:n])
		dropped, list = append(dropped, counts...), list[n:]
	}
	return dropped, err
}

// deleteTogether is DeleteAll for deletions of which only the last may have conditions.
func deleteTogether(list []Deletion) (dropped []int, err error) {
	// A deletion also fails if its queue has no leader. The later deletions must not have begun then.
	if n, down := probeLeaders(list[:len(list)-1]); down != nil {
		list, err = list[:n], down
	}
	calls := make([]*call, len(list))
	for i, d := range list {
		calls[i] = d.Queue.startDelete(d.IfUnused, d.IfEmpty)
	}
	dropped = make([]int, len(list))
	done := 0
	for i, c := range calls {
		list[i].Queue.await(c)
		if c.request.err == nil {
			dropped[i], done = c.request.amount, i+1
		}
	}
	// A leader may have failed since the probe, before or after its deletion. If a later queue is deleted, that
	// leader's queue counts as deleted too. The queue then ends with its definition.
	if done < len(list) {
		err = calls[done].request.err
	}
	return dropped[:done], err
}

// probeLeaders returns the number of queues before the first queue whose leader does not answer, and that queue's
// error.
func probeLeaders(list []Deletion) (n int, err error) {
	calls := make([]*call, len(list))
	for i, d := range list {
		calls[i] = d.Queue.startCall(&request{kind: rpc.Sync, probe: true}, func(int64) {})
	}
	for i, c := range calls {
		list[i].Queue.await(c)
		if c.request.err != nil {
			return i, c.request.err // the other probes end by themselves
		}
	}
	return len(list), nil
}
