package rest

import (
	"net/http"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/limits/preauth"
)

// The memory of a request is hard to know in advance, so the requests of a user are limited by their number instead of
// a budget. Small and large requests have separate limits, so that a slow upload does not hold up the user's web pages.
// A request is admitted before its handler reads the body or takes a message. A refused request has therefore changed
// nothing.
const (
	smallRequestsMax = 16        // for each user
	largeRequestsMax = 8         // likewise; fewer under a small watermark
	watermarkPerSlot = 512 << 20 // bytes of the watermark for each large request of a user
	smallInputMax    = 16 << 10  // bytes of the query and the body of a small request

	admissionTimeout = 30 * time.Second
)

// Limits that keep a dead client from holding its user's slot.
const (
	stallTimeout = 30 * time.Second // for writing writeMax bytes, and for a body in addition to its time at bodyRateMin
	writeMax     = 64 << 10         // bytes
	bodyRateMin  = 64 << 10         // bytes in a second
)

var errTooManyRequests = &Error{http.StatusTooManyRequests, "too_many_requests",
	"the user has too many unfinished requests: nothing was done, try again later"}

// admit waits until the user may run another request, and ends the limits for requests without a login. Unless there is
// an error, the caller must call done after the request. The operator's requests are not limited. Neither are forwarded
// requests, which the other node has admitted.
func (r *Request) admit() (done func(), err error) {
	if r.Local() || r.Forwarded() {
		r.endPreauthLimits()
		return func() {}, nil
	}
	turns, size := &r.srv.smallRequests, smallRequestsMax
	input := r.ContentLength + int64(len(r.URL.RawQuery))
	if r.ContentLength < 0 || input > smallInputMax || r.RouteHas(Large) {
		turns, size = &r.srv.largeRequests, largeRequestsMax
		if watermark := r.Broker().Pools.Watermark(); watermark > 0 {
			size = int(min(max(watermark/watermarkPerSlot, 1), largeRequestsMax))
		}
	}
	turn := turns.Join(fair.Tenant{User: r.User.UserName}, fair.Limits{User: size})
	if !r.acquire(turn) {
		turn.Done(0)
		r.SetHeader("Retry-After", "1")
		r.SetHeader("Connection", "close")
		preauth.FromRequest(r.Request).Warn("HTTP request refused: its user has too many unfinished requests")
		return nil, errTooManyRequests
	}
	r.endPreauthLimits()
	out := &timedWriter{r.out, http.NewResponseController(r.out)}
	r.out = out
	if r.ContentLength != 0 { // package http removes the deadline at the end of the body
		bytes := r.srv.opt.API.MaxBody
		if r.ContentLength > 0 {
			bytes = min(bytes, r.ContentLength)
		}
		out.control.SetReadDeadline(time.Now().Add(stallTimeout + time.Duration(bytes/bodyRateMin)*time.Second))
	}
	return func() {
		// Package http has yet to write the end of the response, and to skip an unread body. The client can delay both.
		out.extend()
		preauth.FromRequest(r.Request).Restart()
		turn.Done(0)
	}, nil
}

// acquire waits for a slot, and reports whether the request has got a slot. A waiting socket stays in the preauth.Pool,
// which bounds the number and the memory of such sockets.
func (r *Request) acquire(turn fair.Turn) bool {
	if turn.Waits() == nil {
		return true
	}
	socket := preauth.FromRequest(r.Request)
	end := socket.Delay(preauth.Admission)
	defer end()
	select {
	case <-turn.Waits():
		return true
	case <-time.After(admissionTimeout):
	case <-socket.Closed():
	case <-r.Context().Done():
	case <-r.Stopping():
	}
	return false
}

// A timedWriter fails when the client stops reading. A whole response may take any time.
type timedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w *timedWriter) extend() { w.control.SetWriteDeadline(time.Now().Add(stallTimeout)) }

// Write implements io.Writer.
func (w *timedWriter) Write(b []byte) (written int, err error) {
	for part := range slices.Chunk(b, writeMax) {
		w.extend()
		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// FlushError is for http.ResponseController.
func (w *timedWriter) FlushError() error {
	w.extend()
	return w.control.Flush()
}

// Unwrap is for http.ResponseController.
func (w *timedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Time limits of a request without a login.
const (
	preauthBodyTimeout     = 5 * time.Second
	preauthResponseTimeout = 5 * time.Minute // the response may be mqctl's program
)

// setPreauthDeadlines limits the time for the body and the response, until endPreauthLimits. Package http reads the
// rest of a refused body.
func (r *Request) setPreauthDeadlines() {
	control := http.NewResponseController(r.out)
	control.SetWriteDeadline(time.Now().Add(preauthResponseTimeout))
	if r.ContentLength != 0 {
		control.SetReadDeadline(time.Now().Add(preauthBodyTimeout))
	}
}

// endPreauthLimits ends the limits for requests without a login.
func (r *Request) endPreauthLimits() {
	control := http.NewResponseController(r.out)
	control.SetReadDeadline(time.Time{})
	control.SetWriteDeadline(time.Time{})
	preauth.FromRequest(r.Request).Release()
}
