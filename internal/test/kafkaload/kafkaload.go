// Package kafkaload runs Kafka clients on one topic while a test breaks the cluster, and checks their answers. The
// tests in crash and torture call it. It starts no nodes and causes no faults.
//
// Each Route has an idempotent producer, a producer without idempotence, and a member of one consumer group. A route to
// one node also has an auditor that asks questions. These are the checks:
//
//   - An acknowledged record has the offset that its acknowledgement has named.
//   - The records of an idempotent producer are stored once, and in order.
//   - Offsets have no gaps, and each offset has the same record for all readers.
//   - No node says that an acknowledged offset is out of range, or that a partition ends before that offset.
//   - No node names a committed offset that is lower than an acknowledged commit.
package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/wait"
)

// The topic and the group.
const (
	Topic      = "load"
	Group      = "loaders"
	partitions = 3
)

// A Dialer connects a client to an address.
type Dialer = func(ctx context.Context, network, addr string) (net.Conn, error)

// A Route is the way by which some clients reach the cluster.
type Route struct {
	name  string
	seeds []string
	dial  Dialer

	// guarded by Load.mu
	acknowledged [2][partitions]int // records of the producers, by kind
	audits       int                // rounds in which the auditor has got all answers
}

// Direct returns a route on which clients follow the metadata.
func Direct(dial Dialer, addrs ...string) *Route {
	return &Route{name: "direct", seeds: addrs, dial: dial}
}

// Through returns a route on which each connection ends at one node, which has to forward the requests.
func Through(dial Dialer, addr string) *Route {
	only := func(ctx context.Context, network, _ string) (net.Conn, error) { return dial(ctx, network, addr) }
	return &Route{name: "through " + addr, seeds: []string{addr}, dial: only}
}

// audited reports whether r has an auditor, which always asks the same node.
func (r *Route) audited() bool { return len(r.seeds) == 1 }

// Client returns a client with short timeouts, which the test's end closes.
func (r *Route) Client(t testing.TB, more ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.WithContext(t.Context()), kgo.SeedBrokers(r.seeds...), kgo.Dialer(r.dial),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.RequestTimeoutOverhead(2 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, more...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// A Load is the clients of one test, and what they have learnt.
type Load struct {
	t         testing.TB
	routes    []*Route
	stopping  chan struct{} // ends the producers
	producers sync.WaitGroup
	others    sync.WaitGroup // end with the test

	mu        sync.Mutex                   // guards the fields below, and the counters of the routes
	values    [partitions]map[int64]string // by offset, from acknowledgements and readers
	end       [partitions]int64            // after the highest offset in values
	committed [partitions]int64            // the highest acknowledged commits
	consumed  [partitions]map[int64]bool   // by the group
	faults    []string
}

// Start creates the topic by the first route, and starts the clients of all routes.
func Start(t testing.TB, routes ...*Route) *Load {
	l := &Load{t: t, routes: routes, stopping: make(chan struct{})}
	for p := range partitions {
		l.values[p], l.consumed[p] = map[int64]string{}, map[int64]bool{}
	}
	t.Cleanup(func() {
		l.producers.Wait()
		l.others.Wait()
	})
	CreateTopic(t, routes[0].Client(t))
	for _, r := range routes {
		l.startProducer(r, idempotent)
		l.startProducer(r, plain)
		l.startMember(r)
		if r.audited() {
			l.startAuditor(r)
		}
	}
	return l
}

// CreateTopic creates Topic as soon as the cluster can do that.
func CreateTopic(t testing.TB, c *kgo.Client) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: Topic, NumPartitions: partitions, ReplicationFactor: 3}}
	wait.UntilNil(t, "the topic is created", func() error {
		resp, err := req.RequestWith(t.Context(), c)
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
}

// AwaitCopies returns when three nodes have each partition in sync.
func (l *Load) AwaitCopies() {
	l.t.Helper()
	c, req := l.routes[0].Client(l.t), kmsg.NewPtrMetadataRequest()
	defer c.Close()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(Topic)}}
	l.await("three copies of each partition", func() error {
		resp, err := req.RequestWith(l.t.Context(), c)
		if err != nil {
			return err
		}
		for _, p := range resp.Topics[0].Partitions {
			if len(p.ISR) < 3 {
				return fmt.Errorf("partition %d is in sync on %v", p.Partition, p.ISR)
			}
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
}

// Progress returns when the clients of all routes but some have got further, and the group has committed new records.
// With that the group must have removed its members on the excepted routes.
func (l *Load) Progress(except ...*Route) {
	l.t.Helper()
	l.Acknowledged(except...)
	l.awaitGroup()
}

// Acknowledged is Progress without the group.
func (l *Load) Acknowledged(except ...*Route) {
	l.t.Helper()
	const records = 30 // for each producer and partition; more than can be in flight
	before := map[*Route]Route{}
	l.mu.Lock()
	for _, r := range l.routes {
		if !slices.Contains(except, r) {
			before[r] = *r
		}
	}
	l.mu.Unlock()
	l.awaitLocked("the clients get on", func() error {
		for r, was := range before {
			for kind, counts := range r.acknowledged {
				for p, n := range counts {
					if n < was.acknowledged[kind][p]+records {
						return fmt.Errorf("%s: producer %d waits for partition %d", r.name, kind, p)
					}
				}
			}
			if r.audited() && r.audits < was.audits+2 {
				return fmt.Errorf("%s: the auditor gets no answers", r.name)
			}
		}
		return nil
	})
}

// awaitGroup returns when the group has committed all records that are known now.
func (l *Load) awaitGroup() {
	l.t.Helper()
	l.mu.Lock()
	end := l.end
	l.mu.Unlock()
	l.awaitLocked("the group gets on", func() error {
		for p := range end {
			if l.committed[p] < end[p] {
				return fmt.Errorf("it has committed %v of %v", l.committed, end)
			}
		}
		return nil
	})
}

// await waits until try returns nil. A client's finding ends the test at once.
func (l *Load) await(what string, try func() error) {
	l.t.Helper()
	const logEvery = 10 * time.Second
	logged := time.Now()
	wait.UntilNil(l.t, what, func() error {
		l.t.Helper()
		l.mu.Lock()
		faults := slices.Clone(l.faults)
		l.mu.Unlock()
		if len(faults) > 0 {
			l.t.Fatalf("%d findings; the first are %q", len(faults), faults[:min(len(faults), 5)])
		}
		err := try()
		if err != nil && time.Since(logged) > logEvery {
			logged = time.Now()
			l.t.Logf("waiting until %s: %v", what, err)
		}
		return err
	})
}

func (l *Load) awaitLocked(what string, try func() error) {
	l.t.Helper()
	l.await(what, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return try()
	})
}

// fail records a finding. mu is locked.
func (l *Load) fail(format string, args ...any) {
	l.faults = append(l.faults, fmt.Sprintf(format, args...))
}

// learn records that a client was told the offset of a record. mu is locked.
func (l *Load) learn(r *kgo.Record, from string) {
	if known, ok := l.values[r.Partition][r.Offset]; ok && known != string(r.Value) {
		l.fail("partition %d, offset %d: %s has %q, but it was %q", r.Partition, r.Offset, from, r.Value, known)
	}
	l.values[r.Partition][r.Offset] = string(r.Value)
	l.end[r.Partition] = max(l.end[r.Partition], r.Offset+1)
}

// Finish ends the producers, and reads the whole topic by each route. All nodes must be well.
func (l *Load) Finish() {
	l.t.Helper()
	close(l.stopping)
	l.producers.Wait()
	l.awaitGroup()
	l.mu.Lock()
	end := l.end
	l.mu.Unlock()
	for _, r := range l.routes {
		if err := l.readAll(r, end); err != nil {
			l.t.Errorf("%s: %v", r.name, err)
		}
	}
	l.awaitLocked("the findings", func() error { return nil })
	l.t.Logf("the partitions have %v records", end)
}

// readAll reads the partitions from 0 up to end, and checks their records.
func (l *Load) readAll(r *Route, end [partitions]int64) error {
	c := r.Client(l.t, append(reading(), kgo.ConsumeTopics(Topic))...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(l.t.Context(), wait.Limit)
	defer cancel()
	var next [partitions]int64
	var numbers [partitions]map[string]int // the next number of each idempotent producer
	for p := range numbers {
		numbers[p] = map[string]int{}
	}
	check := func(record *kgo.Record) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		p, name, kind, number := record.Partition, "", 0, 0
		if record.Offset >= end[p] {
			return nil
		}
		l.learn(record, "the last reader")
		_, err := fmt.Sscanf(string(record.Value), valueFormat, &name, &kind, &number)
		switch {
		case err != nil:
			return err
		case record.Offset != next[p]:
			return fmt.Errorf("offset %d was expected", next[p])
		case !l.consumed[p][record.Offset]:
			return errors.New("the group has skipped it")
		case kind == idempotent && number != numbers[p][name]:
			return fmt.Errorf("the producer's record %d was expected", numbers[p][name])
		case kind == idempotent:
			numbers[p][name]++
		}
		next[p]++
		return nil
	}
	for next != end {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("at %v of %v: %w", next, end, err)
		}
		for record := range fetches.RecordsAll() {
			if err := check(record); err != nil {
				return fmt.Errorf("partition %d, offset %d, %q: %w", record.Partition, record.Offset, record.Value, err)
			}
		}
	}
	return nil
}
