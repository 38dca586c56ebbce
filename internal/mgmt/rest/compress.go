package rest

import (
	"cmp"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/warrenmq/warren/internal/limits/fair"
)

// A jsonWriter writes a response body. The body is compressed if the client supports gzip and the body is large enough.
type jsonWriter struct {
	to     http.ResponseWriter
	pacer  *fair.Pacer
	status int
	gzip   bool // the client supports gzip
	zip    *gzip.Writer
	begun  bool
}

// gzipMin is the minimum size in bytes for compressing a body.
const gzipMin = 1 << 10

var gzipWriters = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // the level is valid
	return z
}}

func (r *Request) newJSONWriter() *jsonWriter {
	return &jsonWriter{to: r.out, pacer: &r.pacer, status: cmp.Or(r.status, http.StatusOK),
		gzip: r.Method != http.MethodHead && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")}
}

// Write implements io.Writer. The size of the first write decides whether the whole body is compressed.
func (a *jsonWriter) Write(b []byte) (int, error) {
	a.pacer.Step()
	if !a.begun {
		a.begun = true
		h := a.to.Header()
		h.Set("Content-Type", "application/json")
		h.Set("Cache-Control", "no-cache")
		if a.gzip && len(b) >= gzipMin {
			h.Set("Content-Encoding", "gzip")
			a.zip = gzipWriters.Get().(*gzip.Writer)
			a.zip.Reset(a.to)
		}
		a.to.WriteHeader(a.status)
	}
	if a.zip != nil {
		return a.zip.Write(b)
	}
	return a.to.Write(b)
}

// close writes the remaining data.
func (a *jsonWriter) close() {
	if a.zip != nil {
		a.zip.Close() // fails only if the client is gone
		gzipWriters.Put(a.zip)
	}
}
