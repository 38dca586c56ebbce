package rest

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Two users may change the same object at the same time. Therefore a response with a single object contains its
// version, as an ETag. A client may send the version that its change is based on with If-Match, or "If-None-Match: *"
// for a new object (RFC 9110, 13.1). Requests without these headers are always executed, as RabbitMQ's clients expect.

// WithETag adds the version to the response of get, which returns one object.
func WithETag(get Handler) Handler {
	return func(r *Request) error {
		// Get the version first: if the object changes in between, the client's next change is refused, which is safe.
		if v := r.etag(get); v != "" {
			r.SetHeader("ETag", v)
		}
		return get(r)
	}
}

// IfMatch returns change with a check of the version in the request. get returns the object.
func IfMatch(get, change Handler) Handler {
	return func(r *Request) error {
		// Proxies that compress responses turn ETags into weak ETags.
		ifMatch, ifNoneMatch := strings.TrimPrefix(r.Header.Get("If-Match"), "W/"), r.Header.Get("If-None-Match")
		if ifMatch == "" && ifNoneMatch == "" {
			return change(r)
		}
		body, err := r.ReadBody(MaxBody) // before locking, because the client may be slow
		if err != nil {
			return err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.srv.conditional.Lock()
		defer r.srv.conditional.Unlock()
		switch now := r.etag(get); {
		case ifMatch != "" && now == "":
			return &Error{http.StatusPreconditionFailed, "precondition_failed", "it was deleted meanwhile"}
		case ifMatch != "" && ifMatch != now && ifMatch != "*":
			return &Error{http.StatusPreconditionFailed, "precondition_failed", "it was changed meanwhile"}
		case ifNoneMatch != "" && now != "" && (ifNoneMatch == now || ifNoneMatch == "*"):
			return &Error{http.StatusPreconditionFailed, "precondition_failed", "there is one of this name already"}
		}
		return change(r)
	}
}

// etag returns the ETag of the object that get returns, "" if there is none.
func (r *Request) etag(get Handler) string {
	var buffer responseBuffer
	one := *r
	one.Request = &http.Request{Method: http.MethodGet, URL: r.URL, Header: http.Header{}}
	one.out, one.query = &buffer, &view.Query{}
	if get(&one) != nil {
		return ""
	}
	sum := sha256.Sum256(buffer.Bytes())
	return `"` + hex.EncodeToString(sum[:8]) + `"`
}

// A responseBuffer is an http.ResponseWriter that stores the body.
type responseBuffer struct{ bytes.Buffer }

func (*responseBuffer) Header() http.Header { return http.Header{} }
func (*responseBuffer) WriteHeader(int)     {}
