package amqp091

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/protocol"
)

// Log lines about connections use RabbitMQ's wording, as observed in 3.13.7, because alerts and parsers look for it.
// All text from a client passes through logging.Clean, so that it cannot start a line of its own.

// pid formats a connection's ID like the Erlang process ID that RabbitMQ logs.
func pid(id uint64) string { return "<0." + strconv.FormatUint(id, 10) + ".0>" }

// log logs text with the connection's attributes. It calls the handler itself, because the Logger would first
// walk the stack for a source position that is never printed.
func (c *conn) log(level slog.Level, to *slog.Logger, text string) {
	if ctx := context.Background(); to.Enabled(ctx, level) {
		r := slog.NewRecord(time.Now(), level, text, 0)
		r.AddAttrs(slog.String("pid", pid(c.ID)), slog.Any("context", logContext{c}))
		to.Handler().Handle(ctx, r)
	}
}

// A logContext holds the attributes of a connection that the JSON format shows in addition to the text.
type logContext struct{ c *conn }

// LogValue implements slog.LogValuer.
func (l logContext) LogValue() slog.Value {
	attrs := []slog.Attr{slog.String("connection", l.c.Name())}
	if l.c.Access().User != nil {
		attrs = append(attrs, slog.String("user", l.c.User()))
	}
	if l.c.Access().VHost != nil {
		attrs = append(attrs, slog.String("vhost", l.c.VHost()))
	}
	return slog.GroupValue(attrs...)
}

// logName returns the connection's name in log lines: its pid and addresses, the client-provided name, and the details
// in more.
func (c *conn) logName(more ...string) string {
	var b strings.Builder
	b.WriteString(pid(c.ID) + " (" + c.Name())
	if name := c.ClientName(); name != "" {
		b.WriteString(" - " + logging.Clean(name))
	}
	for _, m := range more {
		b.WriteString(", " + m)
	}
	b.WriteByte(')')
	return b.String()
}

// logDetails returns the vhost and the user as details for logName, or nil before the login.
func (c *conn) logDetails() []string {
	switch {
	case c.Access().User == nil:
		return nil
	case c.Access().VHost == nil:
		return []string{"vhost: 'none'", "user: '" + logging.Clean(c.User()) + "'"}
	}
	return []string{"vhost: '" + logging.Clean(c.VHost()) + "'", "user: '" + logging.Clean(c.User()) + "'"}
}

// logAccepted logs the connection's first line, once. It is deferred until the outcome of the handshake is known: when
// a client is refused so often that its refusals are suppressed, this line is suppressed too.
func (c *conn) logAccepted() {
	if c.acceptLogged {
		return
	}
	c.acceptLogged = true
	c.log(slog.LevelInfo, c.srv.log, "accepting AMQP connection "+pid(c.ID)+" ("+c.Name()+")")
	if name := c.ClientName(); name != "" {
		c.log(slog.LevelInfo, c.srv.log,
			"connection "+pid(c.ID)+" ("+c.Name()+") has a client-provided name: "+logging.Clean(name))
	}
}

// LogOpened implements protocol.Handler.
func (c *conn) LogOpened() {
	c.logAccepted()
	user, vhost := logging.Clean(c.User()), logging.Clean(c.VHost())
	c.log(slog.LevelInfo, c.srv.log,
		"connection "+c.logName()+": user '"+user+"' authenticated and granted access to vhost '"+vhost+"'")
}

// logRefused logs why the client is refused. The last line then gives no reason.
func (c *conn) logRefused(state, why string) {
	c.SetCloseCause(nil)
	if !c.ShouldLog(why) {
		return
	}
	c.logAccepted()
	more := []string{"state: " + state}
	if c.Access().User != nil {
		more = []string{"user: '" + logging.Clean(c.User()) + "'", more[0]}
	}
	c.log(slog.LevelError, c.srv.log, "Error on AMQP connection "+c.logName(more...)+":\n"+logging.Clean(why))
}

// LogClosed implements protocol.Handler.
func (c *conn) LogClosed(cause error) {
	level, why := c.closeReason(cause)
	if !c.acceptLogged && (why == "" || !c.ShouldLog(why)) {
		return
	}
	c.logAccepted()
	text := "closing AMQP connection " + c.logName(c.logDetails()...)
	if why != "" {
		text += ":\n" + logging.Clean(why)
	}
	c.log(level, c.srv.log, text)
}

// closeReason returns the level and the reason for the connection's last line. The reason is "" after an orderly close.
func (c *conn) closeReason(cause error) (slog.Level, string) {
	switch {
	case cause == nil:
		if losses := c.closingDrain.losses(); losses != "" {
			return slog.LevelWarn, losses
		}
		return slog.LevelInfo, ""
	case c.MissedHeartbeats():
	case cause == protocol.ErrHungUp || c.Established(): // RabbitMQ says so for any error of the socket
		return slog.LevelWarn, protocol.ErrHungUp.Error()
	case cause == protocol.ErrHandshakeTimeout:
		return slog.LevelError, "{handshake_timeout,handshake}"
	}
	return slog.LevelError, cause.Error()
}

// logFault logs an error that ends the connection.
func (c *conn) logFault(e *amqp.Error) {
	if c.phase != open || !c.ShouldLog(e.Text) {
		return
	}
	c.log(slog.LevelError, c.srv.log, fmt.Sprintf("Error on AMQP connection %s, channel %d:\n"+
		" operation %s caused a connection exception %s: %q",
		c.logName(append(c.logDetails(), "state: running")...), c.faulty, operation(e),
		strings.ToLower(e.Code.String()), logging.Clean(e.Text)))
}

// logFault logs an error that ends the channel.
func (ch *channel) logFault(e *amqp.Error) {
	c := ch.conn
	if !c.ShouldLog(e.Text) {
		return
	}
	c.log(slog.LevelError, c.srv.channelLog, fmt.Sprintf("Channel error on connection %s, channel %d:\n"+
		"operation %s caused a channel exception %s: %s%s",
		c.logName(c.logDetails()...), ch.Number(), operation(e),
		strings.ToLower(e.Code.String()), logging.Clean(e.Text), remedy(e)))
}

// remedy returns a further line for the log that says what to do about e, or "". The client gets RabbitMQ's text
// alone, because libraries compare that text.
func remedy(e *amqp.Error) string {
	const declared = "\nThis connection declared the 'received' value, but a declaration cannot change an existing "
	switch {
	case e.Code != amqp.PreconditionFailed || !strings.HasPrefix(e.Text, "inequivalent arg "):
		return ""
	case e.Method == amqp.IDQueueDeclare:
		return declared + "queue. 'mqctl doctor' has the commands that change the queue or accept the declaration."
	}
	return declared + "exchange. Declare the 'current' value, or use another name."
}

func operation(e *amqp.Error) string {
	if e.Method == 0 {
		return "none"
	}
	return e.Method.String()
}
