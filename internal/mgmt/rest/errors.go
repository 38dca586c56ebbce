package rest

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// An Error is the response to a refused request, with RabbitMQ's text if RabbitMQ has the same error. Errors are
// shared, so nobody may modify an Error.
type Error struct {
	Status int
	Kind   string // value of the member error
	Reason string // a sentence, or the value that RabbitMQ has instead
}

// Error returns the reason.
func (e *Error) Error() string { return e.Reason }

// NewError returns an Error with an HTTP status.
func NewError(status int, kind, reason string) *Error { return &Error{status, kind, reason} }

// BadRequest returns an Error with status 400.
func BadRequest(format string, args ...any) error {
	return &Error{http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

// NotAuthorised returns an Error with status 401, for a user who has logged in but lacks a right.
func NotAuthorised(reason string) error {
	return &Error{http.StatusUnauthorized, "not_authorised", reason}
}

// Conflict converts the failure of an operation on the cluster to status 409. An Error and nil stay as they are.
func Conflict(err error) error {
	if _, ok := err.(*Error); ok || err == nil {
		return err
	}
	return &Error{http.StatusConflict, "refused", err.Error()}
}

// Errors that many handlers return.
var (
	ErrNotFound   = &Error{http.StatusNotFound, "Object Not Found", "Not Found"}
	ErrNoVHost    = &Error{http.StatusNotFound, "not_found", "vhost_not_found"}
	ErrNoExchange = &Error{http.StatusNotFound, "not_found", "exchange_not_found"}
	ErrNoQueue    = &Error{http.StatusNotFound, "not_found", "queue_not_found"}
	ErrNotJSON    = &Error{http.StatusBadRequest, "bad_request", "not_json"}

	ErrStopped = &Error{http.StatusServiceUnavailable, "stopped", "the broker is stopped; 'mqctl start_app' starts it"}
)

// CheckFound returns the error of a deletion: err, or ErrNotFound if found is false.
func CheckFound(found bool, err error) error {
	if err == nil && !found {
		return ErrNotFound
	}
	return err
}

// AsError converts err for the client. An error of an unknown type gets status 500.
func AsError(err error) *Error {
	var known *Error
	var query *view.Error
	var refused *amqp.Error
	var pattern *auth.InvalidPatternError
	var noUser *auth.NoUserError
	var rule *parameter.Error
	var protected broker.ProtectedError
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &query):
		return &Error{http.StatusBadRequest, query.Kind, query.Reason}
	case errors.As(err, &pattern), errors.As(err, &noUser), errors.As(err, &rule):
		return &Error{http.StatusBadRequest, "bad_request", err.Error()}
	case errors.As(err, &protected):
		return &Error{http.StatusPreconditionFailed, "precondition_failed", err.Error()}
	case errors.As(err, &refused):
		switch refused.Code {
		case amqp.AccessRefused:
			return &Error{http.StatusUnauthorized, "not_authorised", refused.ReplyText()}
		case amqp.NotFound:
			return &Error{http.StatusNotFound, "not_found", refused.Text}
		case amqp.InternalError, amqp.ResourceError:
			return &Error{http.StatusServiceUnavailable, "internal_error", refused.Text}
		}
		return &Error{http.StatusBadRequest, "bad_request", refused.Text}
	}
	return &Error{http.StatusInternalServerError, "internal_error", err.Error()}
}

// WriteError responds with err, as AsError converts it.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	refusal := AsError(err)
	e := view.NewEncoder()
	e.Object("")
	e.String("error", refusal.Kind)
	e.String("reason", refusal.Reason)
	e.End()
	header := w.Header()
	header.Del("Cache-Control")
	header.Set("Content-Type", "application/json")
	header.Set("Content-Length", strconv.Itoa(len(e.Bytes())))
	w.WriteHeader(refusal.Status)
	if r.Method != http.MethodHead {
		w.Write(e.Bytes())
	}
}
