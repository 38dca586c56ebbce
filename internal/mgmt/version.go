package mgmt

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Two users may change the same object at the same time. Therefore an answer with a single object contains its version,
// as an ETag. A client may send the version that its change is based on with If-Match, or "If-None-Match: *" for a new
// object (RFC 9110, 13.1). Requests without these headers are always executed, as RabbitMQ's clients expect.

// versioned adds the version to the answer of get, which returns one object.
func versioned(get func(*request) error) func(*request) error {
	return func(r *request) error {
		// Get the version first: if the object changes in between, the client's next change is refused, which is safe.
		if v := r.etag(get); v != "" {
			r.out.Header().Set("ETag", v)
		}
		return get(r)
	}
}

// unchanged returns change with a check of the version in the request. get returns the object.
func unchanged(get, change func(*request) error) func(*request) error {
	return func(r *request) error {
		// Proxies that compress answers turn ETags into weak ones.
		of, none := strings.TrimPrefix(r.Header.Get("If-Match"), "W/"), r.Header.Get("If-None-Match")
		if of == "" && none == "" {
			return change(r)
		}
		body, err := r.read(maxBody) // read it before locking, as the client may be slow
		if err != nil {
			return err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.srv.changing.Lock()
		defer r.srv.changing.Unlock()
		switch now := r.etag(get); {
		case of != "" && now == "":
			return &fault{http.StatusPreconditionFailed, "precondition_failed", "it was deleted meanwhile"}
		case of != "" && of != now && of != "*":
			return &fault{http.StatusPreconditionFailed, "precondition_failed", "it was changed meanwhile"}
		case none != "" && now != "" && (none == now || none == "*"):
			return &fault{http.StatusPreconditionFailed, "precondition_failed", "there is one of this name already"}
		}
		return change(r)
	}
}

// etag returns the ETag of the object that get returns, "" if there is none.
func (r *request) etag(get func(*request) error) string {
	var seen paper
	one := *r
	one.Request = &http.Request{Method: http.MethodGet, URL: r.URL, Header: http.Header{}}
	one.out, one.query = &seen, &view.Query{}
	if get(&one) != nil {
		return ""
	}
	sum := sha256.Sum256(seen.Bytes())
	return `"` + hex.EncodeToString(sum[:8]) + `"`
}

// A paper is an http.ResponseWriter that stores the body.
type paper struct{ bytes.Buffer }

func (*paper) Header() http.Header { return http.Header{} }
func (*paper) WriteHeader(int)     {}
