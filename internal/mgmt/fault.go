package mgmt

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A fault is the error for a refused request, with RabbitMQ's text if there is one.
type fault struct {
	status int
	kind   string // value of the member error
	reason string // a sentence, or the value that RabbitMQ has instead
}

func (f *fault) Error() string { return f.reason }

func badRequest(format string, args ...any) error {
	return &fault{http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

func notAuthorised(reason string) error {
	return &fault{http.StatusUnauthorized, "not_authorised", reason}
}

var (
	errNotFound   = &fault{http.StatusNotFound, "Object Not Found", "Not Found"}
	errNoVHost    = &fault{http.StatusNotFound, "not_found", "vhost_not_found"}
	errNoExchange = &fault{http.StatusNotFound, "not_found", "exchange_not_found"}
	errNoQueue    = &fault{http.StatusNotFound, "not_found", "queue_not_found"}
	errNotJSON    = &fault{http.StatusBadRequest, "bad_request", "not_json"}
)

// asFault converts err for the client.
func asFault(err error) *fault {
	var f *fault
	var asked *view.Error
	var refused *amqp.Error
	var pattern *auth.InvalidPatternError
	var noUser *auth.NoUserError
	var rule *parameter.Error
	var protected broker.ProtectedError
	switch {
	case errors.As(err, &f):
		return f
	case errors.As(err, &asked):
		return &fault{http.StatusBadRequest, asked.Kind, asked.Reason}
	case errors.As(err, &pattern), errors.As(err, &noUser), errors.As(err, &rule):
		return &fault{http.StatusBadRequest, "bad_request", err.Error()}
	case errors.As(err, &protected):
		return &fault{http.StatusPreconditionFailed, "precondition_failed", err.Error()}
	case errors.As(err, &refused):
		switch refused.Code {
		case amqp.AccessRefused:
			return &fault{http.StatusUnauthorized, "not_authorised", refused.ReplyText()}
		case amqp.NotFound:
			return &fault{http.StatusNotFound, "not_found", refused.Text}
		case amqp.InternalError, amqp.ResourceError:
			return &fault{http.StatusServiceUnavailable, "internal_error", refused.Text}
		}
		return &fault{http.StatusBadRequest, "bad_request", refused.Text}
	}
	return &fault{http.StatusInternalServerError, "internal_error", err.Error()}
}
