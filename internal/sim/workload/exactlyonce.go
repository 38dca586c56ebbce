package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/warrenmq/warren/internal/sim/history"
)

// exactlyOnce: a transaction of Kafka is read whole or not at all, by any protocol. A worker that commits its offsets
// in its transactions copies each record once. An aborted record replaces no other in a compaction.
func exactlyOnce(e *Env) {
	e.declare("debits", Object{"x-queue-type": "stream"})
	e.declare("credits", Object{"x-queue-type": "stream", "x-compact": oneIn(2),
		"x-topic-config": Object{"segment.ms": "1000", "max.compaction.lag.ms": "2000"}})
	e.declare("copies", Object{"x-queue-type": "stream"})
	e.declare("statements", Object{"x-subscribe": "debits"})
	var transactions [][]history.Message
	for range 2 {
		p := e.newProducer("transfers", "kafka")
		go func() {
			for p.transfer(&transactions) != nil {
				pause(time.Second)
			}
		}()
	}
	for i := range 2 {
		go func() {
			for {
				e.Detailf("worker %d: %v", i, e.copyRecords(fmt.Sprint("worker-", i)))
				pause(time.Second)
			}
		}()
	}
	promise := e.exactlyOnce("transfers", history.Strict)
	for _, stream := range []string{"debits", "credits", "copies"} {
		e.expectStream(stream, promise)
	}
	e.expect(history.Promise{Source: "transfers", Reader: "statements", Order: history.UnlessMarked,
		Repeats: e.repeats(history.Marked)})
	e.Finally = append(e.Finally,
		func() error { return e.Torn(transactions, "debits", "credits", "copies", "statements") })
}

func (e *Env) transactional(id string, more ...kgo.Opt) []kgo.Opt {
	timeout := time.Minute
	if e.Failures {
		timeout = oneOf(3*time.Second, 20*time.Second)
	}
	// A short wait for responses leaves requests behind in a frozen node.
	return append(more, kgo.TransactionalID(id), kgo.TransactionTimeout(timeout), kgo.ProducerLinger(0),
		kgo.RequestTimeoutOverhead(oneOf(2*time.Second, 10*time.Second)), kgo.UnknownTopicRetries(-1))
}

// transfer writes each message to two topics, in transactions that it adds to all. It returns at the first error.
func (p *producer) transfer(all *[][]history.Message) error {
	client, ctx := p.kafkaClient(p.transactional(p.name)...), context.Background()
	defer client.Close()
	err := p.repeat(func() error {
		batch, commit := p.next(1+rand.N(4)), p.Phase >= Recovery || !oneIn(4)
		*all = append(*all, batch)
		if !commit {
			p.record(history.Aborted, p.source, batch...)
		}
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		for _, m := range batch {
			key := m.ID
			if !commit {
				key.Number -= len(batch)
			}
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: "debits", Value: m.Body()},
				&kgo.Record{Topic: "credits", Key: []byte(key.String()), Value: m.Body()}).FirstErr(); err != nil {
				return err
			}
			if p.misbehaves(100) {
				return errHangUp
			}
			pause(oneOf(time.Millisecond, 200*time.Millisecond))
		}
		if err := client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil || !commit {
			return err
		}
		p.record(history.Confirmed, p.source, batch...)
		if p.misbehaves(30) {
			p.Provoke()
		}
		return nil
	})
	if err != nil && !p.Failures {
		p.Fail(fmt.Errorf("error: nothing has failed, and a transaction of %s gets this: %w", p.name, err))
	}
	p.Detailf("%s: %v", p.name, err)
	return err
}

// copyRecords copies from debits to copies, as a member of a group, until an error.
func (e *Env) copyRecords(id string) error {
	session, err := kgo.NewGroupTransactSession(e.kafkaOptions(e.transactional(id,
		append(memberOf("copiers"), kgo.ConsumeTopics("debits"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)...)...)
	if err != nil {
		e.Fail(fmt.Errorf("setup: %w", err))
	}
	defer session.Close()
	for ctx := context.Background(); !e.misbehaves(30); {
		fetches := session.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		if err := session.Begin(); err != nil {
			return err
		}
		var copies []*kgo.Record
		for r := range fetches.RecordsAll() {
			copies = append(copies, &kgo.Record{Topic: "copies", Value: r.Value})
		}
		if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
			return err
		}
		if _, err := session.End(ctx, kgo.TransactionEndTry(!e.misbehaves(10))); err != nil {
			return err
		}
	}
	return errHangUp
}
