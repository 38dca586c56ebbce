package kafka

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue/stream"
)

// fetchers has the cursors of a connection's Fetch requests.
type fetchers struct {
	byStream map[*broker.Queue]*fetcher
	sweeper  *time.Timer // nil unless there are fetchers
}

// A fetcher reads one stream for a connection.
type fetcher struct {
	*stream.Fetcher
	pacer protocol.Pacer // guarded by Out
	used  bool           // since the last sweep
}

const (
	// fetcherOverhead is the approximate memory of a fetcher, in bytes.
	fetcherOverhead = 512
	// fetcherLife is the time after which a fetcher that no request has used is closed, or twice that time.
	fetcherLife = 15 * time.Second
	// fetchBytesMax is the most bytes of records in a response, unless its first batch has more.
	fetchBytesMax = 4 << 20
	// fetchWaitMax is the longest wait for records.
	fetchWaitMax = time.Minute
	// paceEvery is how often a Fetch asks again that a rate holds back.
	paceEvery = 20 * time.Millisecond
	// streamsAtOnce is the number of streams that one request asks at the same time.
	streamsAtOnce = 64
)

// A fetchPart is one partition of a Fetch.
type fetchPart struct {
	topic    topicRef
	index    int32
	maxBytes int
	queue    *broker.Queue
	fetcher  *fetcher // of queue, once the part has been read
	atEnd    bool     // there is nothing to read
	err      error
	stream.Batches
}

// A fetchRun is a Fetch that is being handled.
type fetchRun struct {
	c           *conn
	parts       []fetchPart // in the order of the request
	maxBytes    int
	uncommitted bool // the isolation level
	limit       int  // maxBytes, or less for lack of memory; 0 while the user's budget is overdrawn
	bytes       int  // of all parts
	urgent      bool // a part has an error, or more records than there is room for
	paced       bool // a rate has held records back
}

// fetch handles a Fetch. The node has no fetch sessions (KIP-227), so each request names all its partitions.
func (c *conn) fetch(req *kmsg.FetchRequest) {
	if req.SessionID != 0 && req.SessionEpoch > 0 { // the epochs 0 and -1 ask for a full fetch, whatever the id
		c.respond(&kmsg.FetchResponse{Version: req.Version, ErrorCode: unknownFetchSession})
		return
	}
	run := fetchRun{c: c, maxBytes: min(int(req.MaxBytes), fetchBytesMax), uncommitted: req.IsolationLevel == 0}
	pooled := fetchParts.Get().(*[]fetchPart)
	run.parts = *pooled
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			part := fetchPart{topic: topicRef{t.Topic, t.TopicID}, index: p.Partition}
			part.maxBytes = int(p.PartitionMaxBytes)
			part.End = uint64(p.FetchOffset) // a negative offset is beyond any end
			run.parts = append(run.parts, part)
		}
	}
	c.addCharge(len(run.parts) * partMemory)
	deadline := time.Now().Add(min(time.Duration(req.MaxWaitMillis)*time.Millisecond, fetchWaitMax))
	c.await(deadline, func() bool {
		run.read()
		if run.urgent || run.bytes >= min(int(req.MinBytes), run.maxBytes) {
			return true
		}
		run.watch()
		return false
	})
	c.sendFetch(req, run.parts)
	for i := range run.parts {
		run.parts[i].Release()
	}
	clear(run.parts)
	if cap(run.parts) <= pooledPartsMax {
		*pooled = run.parts[:0]
		fetchParts.Put(pooled)
	}
}

// fetchParts has empty lists for fetchRun.parts, with room for at most pooledPartsMax.
var fetchParts = sync.Pool{New: func() any { return new([]fetchPart) }}

const pooledPartsMax = 2048

// read adds the records that have come since the last call. A request may name hundreds of partitions, so it passes
// over those that have not changed.
func (run *fetchRun) read() {
	c := run.c
	for i := range run.parts {
		p := &run.parts[i]
		p.atEnd = p.err == nil && p.fetcher != nil && p.fetcher.AtEnd(&p.Batches)
		if p.atEnd {
			continue
		}
		had := p.queue
		_, p.queue, p.err = c.partition(p.topic, p.index, broker.Access.MayRead)
		if p.err == nil && had != nil && had != p.queue {
			p.err = refuse(notLeader, "the topic was created again")
		}
	}
	c.openFetchers(run.parts)
	var ctx context.Context
	had, reserved := run.bytes, c.reserveRecords(run.maxBytes-run.bytes)
	run.limit, run.urgent = had+reserved, run.urgent || reserved == 0
	defer func() { c.addCharge(run.bytes - had - reserved) }()
	for i := range run.parts {
		p := &run.parts[i]
		if p.err == nil {
			p.fetcher.used = true
		}
		if p.err == nil && !p.atEnd && !p.fetcher.AtEnd(&p.Batches) {
			if ctx == nil { // most calls read nothing
				var cancel context.CancelFunc
				ctx, cancel = c.streamContext()
				defer cancel()
			}
			run.readPart(ctx, p)
		}
		if p.err != nil {
			p.Release()
			run.urgent = true
		}
	}
}

func (run *fetchRun) readPart(ctx context.Context, p *fetchPart) {
	c, f, bytes, records, parts := run.c, p.fetcher, p.Bytes, p.Records, len(p.Parts)
	c.Out.Lock()
	allowance := c.Allowance(&f.pacer, p.queue, p.queue.Queue)
	c.Out.Unlock()
	room := min(p.maxBytes-p.Bytes, min(run.maxBytes, run.limit)-run.bytes)
	err := f.Fetch(ctx, stream.FetchLimit{
		Bytes: min(room, allowance), AtLeast: run.bytes == 0 && allowance > 0 && run.limit > 0,
		Regions: c.SendsFiles() && !c.srv.opt.VerifyChecksums, Uncommitted: run.uncommitted,
	}, &p.Batches)
	if p.Bytes == 0 { // otherwise the next request gets the error
		p.err = err
	}
	run.bytes += p.Bytes - bytes
	unpin(p.Parts[parts:])
	if p.End < p.Stable || run.uncommitted && p.End < p.Next {
		run.paced = run.paced || allowance < room
		run.urgent = run.urgent || run.bytes > 0
	}
	c.Out.Lock()
	f.pacer.CountChunk(p.queue.Queue, p.Records-records, p.Bytes-bytes)
	c.Sent += int64(p.Records - records)
	c.Out.Unlock()
}

// watch has the reader woken when there may be more records.
func (run *fetchRun) watch() {
	for i := range run.parts {
		run.parts[i].fetcher.Await()
	}
	if run.paced {
		run.paced = false
		time.AfterFunc(paceEvery, run.c.wake)
	}
}

// openFetchers gives the parts their fetchers, or errors.
func (c *conn) openFetchers(parts []fetchPart) {
	type opening struct {
		fetcher *stream.Fetcher
		err     error
	}
	var missing map[*broker.Queue]*opening
	var tasks errgroup.Group
	for i := range parts {
		p, q := &parts[i], parts[i].queue
		if !p.atEnd {
			p.fetcher = c.fetchers.byStream[q]
		}
		if p.err != nil || p.fetcher != nil || missing[q] != nil {
			continue
		}
		if missing == nil {
			missing = map[*broker.Queue]*opening{}
			tasks.SetLimit(streamsAtOnce)
		}
		o := new(opening)
		missing[q] = o
		if c.HasMemory(int64(len(missing))*fetcherOverhead, "the user's Kafka consumers get no further partitions") {
			tasks.Go(func() error { // ends with the leader's answer, or with its timeout
				o.fetcher, o.err = q.AsStream().OpenFetcher(c.wake)
				return nil
			})
		} else {
			o.err = refuse(storageError, "the user's connections have no memory left")
		}
	}
	if missing == nil {
		return
	}
	_ = tasks.Wait() // no task fails
	for q, o := range missing {
		if o.err == nil {
			c.addFetcher(q, o.fetcher)
		}
	}
	for i := range parts {
		if o := missing[parts[i].queue]; o != nil && parts[i].err == nil {
			parts[i].fetcher, parts[i].err = c.fetchers.byStream[parts[i].queue], o.err
		}
	}
}

func (c *conn) addFetcher(q *broker.Queue, f *stream.Fetcher) {
	fs := &c.fetchers
	if fs.byStream == nil {
		fs.byStream = map[*broker.Queue]*fetcher{}
		fs.sweeper = time.AfterFunc(fetcherLife, func() { c.Interrupt(c.sweepFetchers) })
	}
	fs.byStream[q] = &fetcher{Fetcher: f, used: true}
	c.ChargeMemory(fetcherOverhead)
	c.srv.service.Counters.Consumers.Add(1)
}

// sweepFetchers closes the fetchers that no request has used since the last sweep. A client does not say when it has
// given up a partition.
func (c *conn) sweepFetchers() {
	fs := &c.fetchers
	for q, f := range fs.byStream {
		if f.used {
			f.used = false
			continue
		}
		f.Close()
		c.Out.Lock()
		f.pacer.Close()
		c.Out.Unlock()
		delete(fs.byStream, q)
		c.ChargeMemory(-fetcherOverhead)
		c.srv.service.Counters.Consumers.Add(-1)
	}
	if len(fs.byStream) > 0 {
		fs.sweeper.Reset(fetcherLife)
	} else if fs.sweeper != nil {
		fs.sweeper.Stop()
		*fs = fetchers{}
	}
}

func (c *conn) closeFetchers() {
	for _, f := range c.fetchers.byStream {
		f.used = false
	}
	c.sweepFetchers()
}

// code returns the error code of p.
func (p *fetchPart) code() int16 {
	if errors.Is(p.err, stream.ErrOutOfRange) {
		return offsetOutOfRange
	}
	return codeOf(p.err, notLeader)
}
