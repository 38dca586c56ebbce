package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// Options are what a backup and a restore have in common.
type Options struct {
	MaxRate int64 // bytes of records a second, before compression; 0: no limit
	// Progress is told of more bytes to be done, and of more bytes that are done. Any goroutine may call it. It may be
	// nil.
	Progress func(total, done int64)
}

func (o *Options) progress(total, done int64) {
	if o.Progress != nil {
		o.Progress(total, done)
	}
}

// A broker makes the calls of one backup or restore.
type broker struct {
	api     *client.Client
	limiter *rate.Limiter // nil: no limit
}

func newBroker(api *client.Client, maxRate int64) *broker {
	b := &broker{api: api}
	if maxRate > 0 {
		b.limiter = rate.NewLimiter(rate.Limit(maxRate), int(min(maxRate, blockSize)))
	}
	return b
}

// blockSize is the size of records, in bytes, at which a block ends.
const blockSize = 8 << 20

// pace waits until n more bytes keep to the rate. It is called between requests, because a node ends a slow request.
func (b *broker) pace(ctx context.Context, n int) error {
	for ; b.limiter != nil && n > 0; n -= b.limiter.Burst() {
		// WaitN would fail at once if the wait does not end before the deadline of ctx.
		if err := sleep(ctx, b.limiter.ReserveN(time.Now(), min(n, b.limiter.Burst())).Delay()); err != nil {
			return err
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// stallTimeout is how long a request may make no progress. A node that is frozen or cut off closes no connection.
const stallTimeout = 30 * time.Second

var errStalled = errors.New("the node does not answer")

// post makes a call. in is JSON or a []byte of records. out is nil, JSON or a *bytes.Buffer for records.
func (b *broker) post(ctx context.Context, path string, in, out any) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	r := client.Request{Method: http.MethodPost, Path: path, In: in, Out: out}
	if records, ok := in.([]byte); ok {
		r.In = &watchedReader{bytes.NewReader(records), stall}
		r.Header = http.Header{"Content-Type": {"application/octet-stream"}}
	}
	if records, ok := out.(*bytes.Buffer); ok {
		r.Out = &watchedBuffer{records, stall}
	}
	err := b.api.Do(ctx, r)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// A watchedReader postpones a timer with each read.
type watchedReader struct {
	from  io.Reader
	stall *time.Timer
}

func (w *watchedReader) Read(b []byte) (int, error) {
	w.stall.Reset(stallTimeout)
	return w.from.Read(b)
}

// A watchedBuffer postpones a timer while io.Copy fills the buffer.
type watchedBuffer struct {
	*bytes.Buffer
	stall *time.Timer
}

func (w *watchedBuffer) ReadFrom(r io.Reader) (int64, error) {
	return w.Buffer.ReadFrom(&watchedReader{r, w.stall})
}

// renewEvery is a fraction of the time after which a node ends a session.
const renewEvery = 10 * time.Second

// hold renews the session at path until the result is called. The result then ends the session, even if ctx has ended.
// Failures do not matter: a later call notices a lost session, and a session that nobody ends expires.
func (b *broker) hold(ctx context.Context, path string) (end func()) {
	renewing, stop := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() { // ends with renewing
		for sleep(renewing, renewEvery) == nil {
			b.post(renewing, path+"/renew", nil, nil)
		}
	})
	return func() {
		stop()
		task.Wait()
		ending, stop := context.WithTimeout(context.WithoutCancel(ctx), renewEvery)
		defer stop()
		b.api.Delete(ending, path)
	}
}
