package amqp1

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/machine/socket"
)

// RabbitMQ 4's clients change definitions by messages to the node /management. A request has a method and a path, and
// the answer has a status, as in HTTP. Spec: OASIS "HTTP Semantics and Content over AMQP", as RabbitMQ 4.2 uses it.

// paired is the property of the two links of the management node.
var paired = amqp10.Map{{Key: amqp10.Symbol("paired"), Value: true}}

// answersMax limits the answers that wait for the credit of one link.
const answersMax = 1024

// requestMax limits a request, in bytes. A decoded body can need dozens of times its size, which no budget covers.
const requestMax = 1 << 20

// A call is a request to the management node.
type call struct {
	conn  *conn
	name  string     // the part of the path that the route leaves open, as it was sent
	query string     // after the question mark
	body  amqp10.Raw // nil if the message has no amqp-value
}

// A result is the answer to a call.
type result struct {
	status int
	value  any // for amqp10.Append
}

// routes has the handlers of the management node. A * in a path stands for one segment. An error that is no
// statusError gets its status from statusOf.
var routes = []struct {
	method, path string
	handle       func(*call) (result, error)
}{
	{"PUT", "/queues/*", named((*call).declareQueue)},
	{"GET", "/queues/*", named((*call).getQueue)},
	{"DELETE", "/queues/*", named((*call).deleteQueue)},
	{"DELETE", "/queues/*/messages", named((*call).purgeQueue)},
	{"PUT", "/exchanges/*", named((*call).declareExchange)},
	{"DELETE", "/exchanges/*", named((*call).deleteExchange)},
	{"POST", "/bindings", (*call).bind},
	{"GET", "/bindings", (*call).listBindings},
	{"DELETE", "/bindings/*", (*call).unbind},
	{"PUT", "/auth/tokens", (*call).renewToken},
}

// A statusError is the answer to a call that has failed.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

func statusf(status int, format string, args ...any) error {
	return &statusError{status, fmt.Sprintf(format, args...)}
}

// statuses has the statuses for the reply codes of the broker's errors.
var statuses = map[amqp.Code]int{
	amqp.NotFound:           http.StatusNotFound,
	amqp.PreconditionFailed: http.StatusConflict,
	amqp.ResourceLocked:     http.StatusBadRequest,
	amqp.CommandInvalid:     http.StatusBadRequest,
	amqp.NotImplemented:     http.StatusBadRequest,
	amqp.SyntaxError:        http.StatusBadRequest,
	amqp.NotAllowed:         http.StatusForbidden,
}

// resultOf returns the answer for the error of a handler.
func resultOf(err error) result {
	if e, ok := errors.AsType[*statusError](err); ok {
		return result{e.status, text(e.text)}
	}
	r := result{http.StatusInternalServerError, text(faultOf(err).Description)}
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Transient {
		r.status = http.StatusServiceUnavailable
	} else if ok && statuses[e.Code] != 0 {
		r.status = statuses[e.Code]
	}
	return r
}

// manage handles a message to the management node. The error is for the client.
func (c *conn) manage(d *delivery, m *amqp10.Message) error {
	s := d.link.session
	answers := s.managementLink(d.link.name)
	c.Out.Lock()
	stalled := len(s.stalled) > 0
	c.Out.Unlock()
	switch {
	case len(d.payload) > requestMax:
		return faultf(messageSizeExceeded, "a request to the management node may have at most %d bytes", requestMax)
	case stalled && c.OverBudget():
		return errNoMemory("answer that waits for the session's incoming-window")
	case answers == nil:
		return faultf(preconditionFailed, "the session has no link that receives from %s", managementAddress)
	case len(answers.out.pending) >= answersMax:
		return faultf(limitExceeded, "%d answers of the management node wait for credit", len(answers.out.pending))
	case !answers.sendsAtOnce() && !c.HasMemory(1, "a request to the management node of AMQP 1.0 is rejected"):
		return errNoMemory("answer that has to wait")
	case d.transaction != 0:
		return faultf(notImplemented, "a request to the management node cannot be part of a transaction")
	}
	socket.WakeMonitor() // a purge, for example, may take long
	c.Flush()            // the call must see the effects of the client's earlier publishes and settlements
	method, _ := m.Property(amqp10.Subject).Text()
	path, _ := m.Property(amqp10.To).Text()
	r, err := c.route(string(method), string(path), m.Value())
	if amqp.CodeOf(err) == amqp.AccessRefused { // the official clients expect the end of the session
		s.fail(err)
	} else if err != nil {
		r = resultOf(err)
	}
	if answers.detached { // the call has ended the session or the connection
		return nil
	}
	d.answer(accepted)
	id := m.Property(amqp10.CorrelationID)
	if id.IsNull() {
		id = m.Property(amqp10.MessageID)
	}
	answers.enqueue(r.encode(id.Raw()))
	answers.serve()
	c.FlushAnswers() // only a writer makes room
	c.Out.WaitRoom() // an answer can be much larger than its request
	return nil
}

// sendsAtOnce reports whether a further message for an outgoing link would wait neither for credit nor for room.
func (l *link) sendsAtOnce() bool {
	out := &l.session.conn.Out
	out.Lock()
	defer out.Unlock()
	return l.out.credit.Left() > 0 && l.session.Window() > 0 && !out.Overdrawn()
}

// managementLink returns the link that receives the answers for the link called name; nil if there is none.
func (s *session) managementLink(name string) (found *link) {
	for _, l := range s.links {
		if l.out != nil && l.out.source == fromManagement && !l.detached && (found == nil || l.name == name) {
			found = l
		}
	}
	return found
}

// route passes a request to its handler.
func (c *conn) route(method, target string, body amqp10.Raw) (result, error) {
	path, query, _ := strings.Cut(target, "?")
	err := statusf(http.StatusNotFound, "the management node has no path %q", path)
	for _, r := range routes {
		prefix, suffix, open := strings.Cut(r.path, "*")
		name, hasPrefix := strings.CutPrefix(path, prefix)
		name, hasSuffix := strings.CutSuffix(name, suffix)
		switch {
		case !hasPrefix || !hasSuffix || strings.Contains(name, "/") || !open && name != "":
		case r.method == method:
			return r.handle(&call{c, name, query, body})
		default:
			err = statusf(http.StatusMethodNotAllowed, "the path %q has no method %q", path, method)
		}
	}
	return result{}, err
}

// encode returns the message with the answer to the request that has the id.
func (r result) encode(id amqp10.Raw) []byte {
	const properties, applicationProperties, value uint64 = 0x73, 0x74, 0x77 // Spec: 3.2
	fields := make([]any, amqp10.CorrelationID+1)
	fields[amqp10.Subject], fields[amqp10.CorrelationID] = strconv.Itoa(r.status), id
	b := amqp10.Append(nil, amqp10.Described{Descriptor: properties, Value: fields})
	b = amqp10.Append(b, amqp10.Described{Descriptor: applicationProperties, Value: object("http:response", "1.1")})
	return amqp10.Append(b, amqp10.Described{Descriptor: value, Value: r.value})
}

// object returns a map of keys and values, which are given in turn.
func object(entries ...any) (m amqp10.Map) {
	for i := 0; i < len(entries); i += 2 {
		m = append(m, amqp10.Entry{Key: entries[i], Value: entries[i+1]})
	}
	return m
}

// readFields decodes the body, a map, into variables. Each of fields is a *bool, a *string or an *amqp.Table. A missing
// or null entry leaves its variable as it is.
func (c *call) readFields(fields map[string]any) error {
	body, err := amqp10.Decode(c.body)
	m, ok := body.(amqp10.Map)
	if err != nil || !ok && body != nil {
		return statusf(http.StatusBadRequest, "the body must be a map")
	}
	for _, e := range m {
		key, _ := amqp10.Text(e.Key)
		if fields[key] == nil {
			return statusf(http.StatusBadRequest, "the body has the unknown field %v", e.Key)
		}
		if err := setField(fields[key], e.Value); err != nil {
			return statusf(http.StatusBadRequest, "the field %s: %v", key, err)
		}
	}
	return nil
}

func setField(field, v any) (err error) {
	if v == nil {
		return nil
	}
	var ok bool
	var want string
	switch field := field.(type) {
	case *bool:
		*field, ok = v.(bool)
		want = "a boolean"
	case *string:
		*field, ok = amqp10.Text(v)
		ok, want = ok && len(*field) <= nameMax, "a string of at most 255 bytes"
	case *amqp.Table:
		var m amqp10.Map
		m, ok = v.(amqp10.Map)
		*field, err = tableOf(m, 0)
		want = "a map"
	}
	if !ok {
		return errors.New("its value must be " + want)
	}
	return err
}

// renewToken is connection.update-secret of AMQP 0-9-1. A token that is refused ends the connection.
func (c *call) renewToken() (result, error) {
	body, _ := amqp10.Decode(c.body)
	token, ok := amqp10.Text(body)
	if raw, isBinary := body.([]byte); isBinary {
		token = string(raw)
	} else if !ok {
		return result{}, statusf(http.StatusBadRequest, "the body must be the token, as a binary")
	}
	if err := c.conn.Access().User.Renew(token, c.conn.VHost()); err != nil {
		c.conn.Warn("new secret refused", err.Error())
		c.conn.fail(faultf(unauthorized, "%s", faultOf(err).Description))
	} else if err := c.conn.ReviewRights(nil); err != nil {
		c.conn.fail(faultf(unauthorized, "%s", err.Text))
	} else {
		c.conn.Log(slog.LevelInfo, "secret updated")
		c.conn.reviewTargets()
	}
	return result{status: http.StatusNoContent}, nil
}
