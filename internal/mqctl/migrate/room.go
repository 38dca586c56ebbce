package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// limits are the length limits of a queue at the destination. A job takes only the messages that fit. If a job took
// more, each run would requeue some messages at the source, or the destination would drop its oldest messages.
type limits struct {
	messages, bytes int64 // -1: no limit
	average         int64 // size in bytes of the messages in the queue; 0: unknown
}

// realName returns the name of the queue that has the name of q as an alias, or else the name of q.
func (b *Broker) realName(ctx context.Context, q queueID) string {
	var aliases []struct{ Alias, Queue string }
	b.API.Get(ctx, client.Path("queue-aliases", q.VHost), &aliases) // fails at RabbitMQ, which has no aliases
	for _, a := range aliases {
		if a.Alias == q.Name {
			return a.Queue
		}
	}
	return q.Name
}

// limits returns the limits of the job's queue at the destination, nil if they do not concern the job.
func (j *job) limits(ctx context.Context) (*limits, error) {
	var there queue
	get := func(name string) error {
		return j.to.API.Get(ctx, client.Path("queues", j.queue.VHost, name)+"?columns="+limitColumns, &there)
	}
	err := get(j.queue.Name)
	if client.Refused(err) == http.StatusNotFound {
		err = get(j.to.realName(ctx, j.queue.queueID))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", j.to.Name, err)
	}
	l := &limits{there.limit("max-length"), there.limit("max-length-bytes"), there.average()}
	// Such a queue is meant to keep only the newest messages. Waiting for room would keep the oldest.
	alike := l.messages == j.queue.limit("max-length") && l.bytes == j.queue.limit("max-length-bytes")
	if l.messages < 0 && l.bytes < 0 || alike && there.dropsHead() && j.queue.dropsHead() {
		return nil, nil
	}
	return l, nil
}

// limitColumns are the columns of the management API that the following methods need.
const limitColumns = "arguments,effective_policy_definition,messages_ready,message_bytes_ready"

// settings returns the values that the arguments and the policies of q have for a key, nil where there is none.
func (q *queue) settings(key string) (argument, policy any) {
	arguments, _ := q.Arguments.(object)
	definition, _ := q.Policy.(object)
	return arguments["x-"+key], definition[key]
}

// hasKeys reports whether q delivers the messages of each key one after the other. A queue with a single active
// consumer does not.
func (q *queue) hasKeys() bool {
	group, policy := q.settings("message-group")
	if group == nil {
		group = policy
	}
	single, _ := q.settings("single-active-consumer")
	return group != nil && group != false && single != true
}

// limit returns the lower of the values for a key, -1 if there is none.
func (q *queue) limit(key string) int64 {
	lowest := int64(-1)
	argument, policy := q.settings(key)
	for _, v := range []any{argument, policy} {
		number, _ := v.(json.Number)
		if n, err := number.Int64(); err == nil && n >= 0 && (lowest < 0 || n < lowest) {
			lowest = n
		}
	}
	return lowest
}

func (q *queue) dropsHead() bool {
	overflow, policy := q.settings("overflow")
	if overflow == nil {
		overflow = policy
	}
	return overflow == nil || overflow == "drop-head"
}

// average returns the average size of the ready messages in bytes, 0 if there are none.
func (q *queue) average() int64 { return q.ReadyBytes / max(q.Ready, 1) }

// room returns how many messages of the given size in bytes fit into a queue that has ready messages. For a limit in
// bytes the result is an estimate. size is 0 if the size is unknown.
func (l *limits) room(ready int, size int64) int {
	room := int64(math.MaxInt32)
	if l.messages >= 0 {
		room = l.messages - int64(ready)
	}
	if l.bytes >= 0 {
		average := l.average
		if average == 0 {
			average = size
		}
		fit := (l.bytes - int64(ready)*average) / max(size, 1)
		if ready == 0 {
			fit = max(fit, 1) // the next message may be smaller than the average
		}
		room = min(room, fit)
	}
	return int(max(0, min(room, math.MaxInt32)))
}

// awaitRoom returns how many messages fit into the destination, at least one. It waits as long as the pump would.
func (j *job) awaitRoom(l *limits) (int, error) {
	if l == nil {
		return math.MaxInt32, nil
	}
	size := j.queue.average()
	if size == 0 { // the numbers of the management API are older than the messages
		size = j.bytes / int64(max(j.arrived.Load(), 1))
	}
	end := time.Now().Add(j.pump.Timeout)
	for wait := pollMin; ; wait = min(2*wait, pollMax) {
		there, err := j.count(j.queue.Name)
		if err != nil {
			return 0, err
		}
		room := l.room(there.Messages, size)
		if there.Messages == 0 && there.Consumers > 0 {
			room = max(room, 1) // even with a limit of 0 a waiting consumer gets a message
		}
		if room > 0 {
			return room, nil
		}
		if time.Now().After(end) {
			return 0, blocked("the queue at " + j.to.Name + " is full")
		}
		select {
		case <-time.After(wait):
		case <-j.ctx.Done():
			return 0, context.Cause(j.ctx)
		}
	}
}
