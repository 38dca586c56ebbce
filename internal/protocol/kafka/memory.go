package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue/stream"
)

// Each request has limits, but a user may have thousands of connections. So the memory of a request is charged like
// unwritten output, and requests that may need much memory wait while the user's budget is overdrawn. A connection
// never waits for the budget while it has a charge, so the wait ends when the user's clients read.

// A charge is what the request being handled has taken from its user.
type charge struct {
	bytes     int
	described bool // the request has got a group from the coordinator
}

// Approximate bytes of memory.
const (
	itemMemory = 128 // of an element of a decoded array
	partMemory = 384 // of a partition in a Produce or a Fetch, with its result
)

// fewParts is the number of partitions up to which a Produce is not charged.
const fewParts = 256

// addCharge charges the user until releaseCharge. A negative number releases a part of the charge.
func (c *conn) addCharge(bytes int) {
	if bytes == 0 {
		return
	}
	c.charge.bytes += bytes
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Out.Withhold(int64(bytes))
}

func (c *conn) releaseCharge() {
	c.addCharge(-c.charge.bytes)
	c.charge.described = false
}

// awaitBudget waits while the user's budget is overdrawn. The result is false if the connection is closing.
func (c *conn) awaitBudget() bool {
	for c.phase == open && c.Out.Overdrawn() {
		c.Flush()
		c.AwaitOutputBudget()
		c.RunInterrupts()
	}
	return c.phase != closing
}

// amplifies reports whether a small request may have a large response.
func amplifies(key kmsg.Key) bool {
	switch key {
	case kmsg.Fetch, kmsg.Metadata, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.DescribeConfigs, kmsg.DescribeLogDirs,
		kmsg.DescribeTopicPartitions, kmsg.ListConfigResources, kmsg.ShareFetch, kmsg.DescribeShareGroupOffsets:
		return true
	}
	return readsGroups(key)
}

// readsGroups reports whether a request gets whole groups from the coordinator.
func readsGroups(key kmsg.Key) bool {
	switch key {
	case kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.DescribeGroups, kmsg.ListGroups, kmsg.DeleteGroups,
		kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe, kmsg.DescribeTransactions, kmsg.ListTransactions:
		return true
	}
	return false
}

// decodeInBudget is decode for a user with room, and charges a large request. The request is nil if the connection is
// closing.
func (c *conn) decodeInBudget(r *requestReader) (kmsg.Request, error) {
	large := len(r.Rest) > smallRequest && c.phase == open
	for {
		if (large || amplifies(c.header.key)) && !c.awaitBudget() {
			return nil, nil
		}
		rest := *r
		req, err := c.decode(&rest)
		if req == nil || !large {
			return req, err
		}
		if !c.Out.Overdrawn() { // otherwise other requests were charged while this one waited for decode
			const copies = 4 // the strings, and the messages to the coordinator
			c.addCharge(copies*len(r.Rest) + itemMemory*countItems(reflect.ValueOf(req).Elem()))
			return req, nil
		}
	}
}

// describe asks the coordinator for a group, and charges the answer. A request may name many groups. It always gets the
// first, and further groups as long as the user's budget allows.
func (c *conn) describe(r *groups.Request) groups.Response {
	if c.charge.described && c.Out.Overdrawn() {
		return groups.Response{Code: groups.Loading}
	}
	r.Operation = groups.Describe
	response, bytes := c.coordinate(r), 0
	for _, g := range response.Groups {
		for _, m := range g.Members {
			bytes += int(m.Memory())
		}
		for _, o := range g.Offsets {
			bytes += itemMemory + len(o.Metadata)
		}
	}
	const copies = 4 // the response, and the buffers in which it is encoded
	c.addCharge(copies * bytes)
	c.charge.described = true
	return response
}

// reserveRecords charges the user for records that a Fetch is about to read, and returns their most bytes. That number
// shrinks with the user's room, and is 0 while the budget is overdrawn. It may exceed the wanted bytes, because the
// first batch is sent whatever its size.
func (c *conn) reserveRecords(wanted int) (bytes int) {
	const usualBatchMax = 1 << 20
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.Out.Overdrawn() {
		return 0
	}
	bytes = int(max(min(int64(wanted), c.Out.BudgetRoom()/4), usualBatchMax))
	c.charge.bytes += bytes
	c.Out.Withhold(int64(bytes))
	return bytes
}

// unpin copies the parts that are a small share of their buffer. Only their own bytes are charged, and a Fetch may take
// a few bytes from each of thousands of large chunks.
func unpin(parts []stream.BatchPart) {
	const ratioMax = 4
	for len(parts) > 0 {
		buf, n, bytes := parts[0].Buffer, 0, 0
		for ; n < len(parts) && parts[n].Buffer == buf; n++ {
			bytes += len(parts[n].Data)
		}
		if buf != nil && len(buf.Bytes()) > ratioMax*bytes {
			tight := amqp.TightBuffer(bytes)
			tight.Retain(int32(n - 1))
			free := tight.Bytes()
			for i := range parts[:n] {
				size := copy(free, parts[i].Data)
				parts[i].Data, parts[i].Buffer, free = free[:size], tight, free[size:]
			}
			buf.Release(int32(n))
		}
		parts = parts[n:]
	}
}
