package rest

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// SetHeader sets a header of the response.
func (r *Request) SetHeader(name, value string) { r.out.Header().Set(name, value) }

// SetStatus sets the status of the JSON response that is written next, in place of 200.
func (r *Request) SetStatus(status int) { r.status = status }

// WriteObject responds with one object, reduced to the columns in the query. write writes the object's members.
func (r *Request) WriteObject(write func(*view.Encoder)) error {
	w := r.newJSONWriter()
	defer w.close()
	return onlyQueryError(view.WriteObject(w, r.query, write))
}

// WriteList responds with a list, which is filtered, sorted and paged as the query says.
func WriteList[T any](r *Request, src view.Source[T]) error {
	w := r.newJSONWriter()
	defer w.close()
	src.Pace = r.pacer.Step
	return onlyQueryError(view.WriteList(w, r.query, src))
}

// WithRequest adapts a function that needs the request to view.Source.Put.
func WithRequest[T any](r *Request, write func(*Request, *view.Encoder, T)) func(*view.Encoder, T) {
	return func(e *view.Encoder, item T) { write(r, e, item) }
}

// WriteString responds with a JSON string.
func (r *Request) WriteString(s string) error { return r.WriteJSON([]byte(term.JSON(s))) }

// WriteValue responds with v, as package json encodes it.
func (r *Request) WriteValue(v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return r.WriteJSON(text)
}

// WriteJSON responds with a text that is JSON already.
func (r *Request) WriteJSON(text []byte) error {
	w := r.newJSONWriter()
	defer w.close()
	w.Write(text) // fails only if the client is gone
	return nil
}

// onlyQueryError returns err if err is about the query. Any other error of package view means that the client is gone.
func onlyQueryError(err error) error {
	if _, ok := errors.AsType[*view.Error](err); ok {
		return err
	}
	return nil
}

// Stored responds to a successful change, with status 201 if the change has created an object and 204 otherwise.
func (r *Request) Stored(created bool) error {
	if created {
		r.out.WriteHeader(http.StatusCreated)
		return nil
	}
	return r.NoContent()
}

// NoContent responds to a successful request without a result.
func (r *Request) NoContent() error {
	r.out.WriteHeader(http.StatusNoContent)
	return nil
}

// NoContentUnless returns a non-nil err, and otherwise calls NoContent.
func (r *Request) NoContentUnless(err error) error {
	if err != nil {
		return err
	}
	return r.NoContent()
}

// RawBody begins a response that the handler formats itself, and returns the writer for its body. The body is not
// compressed. A write fails only if the client is gone.
func (r *Request) RawBody(contentType string) io.Writer {
	r.SetHeader("Content-Type", contentType)
	return struct{ io.Writer }{r.out} // hides the response's headers, which may set a cookie
}

// Flush sends what has been written of the response. Flush fails if the client is gone.
func (r *Request) Flush() error { return http.NewResponseController(r.out).Flush() }

// SetWriteDeadline limits the time for writing the response. The zero time removes the limit.
func (r *Request) SetWriteDeadline(t time.Time) {
	http.NewResponseController(r.out).SetWriteDeadline(t)
}
