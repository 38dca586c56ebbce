package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/workers"
)

// The body of a call's frame consists of its type, a number chosen by the caller, and the request, response or error.
const (
	callRequest = iota
	callResponse
	callFailure // error returned by the other end's handler, as text
	callCancel  // the caller no longer waits
)

const callHeader = 1 + 8

// maxPending is the maximum number of unanswered requests to a peer.
const maxPending = 4096

// A callError is the error returned by the other node's handler.
type callError string

func (e callError) Error() string { return string(e) }

// calls are the pending requests on a link, in both directions.
type calls struct {
	serving *workers.Pool[request] // immutable
	served  sync.WaitGroup         // requests in serving

	mu      sync.Mutex // guards the fields below
	last    uint64
	asked   map[uint64]chan result // unanswered requests, even if nobody waits any more; nil after the end of the link
	answers map[uint64]context.CancelFunc
}

type result struct {
	body []byte
	err  error
}

// A request is a call of the peer. body lies in buf, to which it has a reference.
type request struct {
	ctx    context.Context // ends when the peer no longer waits
	number uint64
	body   []byte
	buf    *amqp.Buffer
}

func (c *calls) init(serve func(request)) {
	c.serving = workers.New(func(pool *workers.Pool[request]) {
		for r := range pool.Tasks {
			serve(r)
		}
	})
	c.asked, c.answers = map[uint64]chan result{}, map[uint64]context.CancelFunc{}
}

func appendCall(b []byte, what byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, what), number)
}

// ask sends a request and waits for the answer, for ctx, or for the end of the link. After ErrNoLink it is unknown
// whether the other node has processed the request.
func (l *link) ask(ctx context.Context, body []byte) ([]byte, error) {
	c := &l.calls
	got := make(chan result, 1)
	c.mu.Lock()
	if c.asked == nil {
		c.mu.Unlock()
		return nil, ErrNoLink
	}
	if len(c.asked) >= maxPending {
		c.mu.Unlock()
		return nil, ErrBehind
	}
	c.last++
	number := c.last
	c.asked[number] = got
	c.mu.Unlock()

	// Copy the body, because the caller may reuse it when ctx ends, perhaps before the frame is written.
	frame := append(appendCall(make([]byte, 0, callHeader+len(body)), callRequest, number), body...)
	if err := l.sendCall(ctx, frame); err != nil {
		c.mu.Lock()
		delete(c.asked, number)
		c.mu.Unlock()
		return nil, err
	}
	select {
	case r := <-got:
		return r.body, r.err
	case <-ctx.Done():
		cancel := appendCall(nil, callCancel, number)
		l.send(call, &amqp.NodeFrame{Parts: [][]byte{cancel}}) // if this fails, the answer is ignored
		return nil, ctx.Err()
	}
}

// sendCall sends a call's frame. It waits while the peer's send buffer is full.
func (l *link) sendCall(ctx context.Context, frame []byte) error {
	for {
		err := l.send(call, &amqp.NodeFrame{Parts: [][]byte{frame}})
		if err != ErrBehind {
			return err
		}
		select {
		case <-l.awaitRoom(call):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// called processes a call's frame from the peer. It does not wait for the handler.
func (l *link) called(body []byte, b *amqp.Buffer) error {
	if len(body) < callHeader {
		return errors.New("call without a number")
	}
	what, number, rest := body[0], binary.BigEndian.Uint64(body[1:]), body[callHeader:]
	c := &l.calls
	c.mu.Lock()
	defer c.mu.Unlock()
	switch what {
	case callRequest:
		if c.answers[number] != nil {
			return fmt.Errorf("duplicate call %d", number)
		}
		if len(c.answers) >= maxPending {
			return fmt.Errorf("more than %d concurrent calls", maxPending)
		}
		ctx, stop := context.WithCancel(context.Background())
		c.answers[number] = stop
		b.Retain(1)
		c.served.Add(1)
		c.serving.Add(request{ctx, number, rest, b})
	case callResponse, callFailure:
		got := c.asked[number]
		if got == nil {
			return nil // nobody waits any more
		}
		delete(c.asked, number)
		if what == callFailure {
			got <- result{err: callError(rest)}
		} else {
			got <- result{body: append([]byte{}, rest...)}
		}
	case callCancel:
		if stop := c.answers[number]; stop != nil {
			stop()
		}
	default:
		return fmt.Errorf("unknown call type %d", what)
	}
	return nil
}

func (l *link) serve(r request) {
	defer l.calls.served.Done()
	number, b := r.number, r.buf
	reply, err := l.handler.Called(r.ctx, l.peer.Node, r.body)
	if err == nil && len(reply) > MaxFrame-callHeader {
		err = fmt.Errorf("answer of %d bytes too large for a link between nodes", len(reply))
	}
	what := byte(callResponse)
	if err != nil {
		what, reply = callFailure, []byte(err.Error())
	}
	frame := append(appendCall(make([]byte, 0, callHeader+len(reply)), what, number), reply...)
	b.Release(1)

	l.calls.mu.Lock()
	stop := l.calls.answers[number]
	// Before the answer is sent, so that there are never more entries than unanswered requests of the peer.
	delete(l.calls.answers, number)
	l.calls.mu.Unlock()
	stop()
	// This waits for space in the buffer. If the link ends, the peer's request fails anyway.
	l.sendCall(context.Background(), frame)
}

// end fails all pending requests, and cancels the handlers' contexts.
func (c *calls) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, got := range c.asked {
		got <- result{err: ErrNoLink}
	}
	c.asked = nil
	for _, stop := range c.answers {
		stop()
	}
}
