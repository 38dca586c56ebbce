package amqp091

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/logging"
)

// Log lines about connections use RabbitMQ's wording, as observed in 3.13.7, because alerts and parsers look for it.
// All text from a client passes through logging.Clean, so that it cannot start a line of its own.

// hungUp is the reason logged when a client disconnects without connection.close.
const hungUp = "client unexpectedly closed TCP connection"

// pid formats a connection's ID like the Erlang process ID that RabbitMQ logs.
func pid(id uint64) string { return "<0." + strconv.FormatUint(id, 10) + ".0>" }

// say logs text to log, with the connection's attributes. It calls the handler itself, because the Logger would first
// walk the stack for a source position that is never printed.
func (c *conn) say(level slog.Level, log *slog.Logger, text string) {
	if ctx := context.Background(); log.Enabled(ctx, level) {
		r := slog.NewRecord(time.Now(), level, text, 0)
		r.AddAttrs(slog.String("pid", pid(c.ID)), slog.Any("context", logContext{c}))
		log.Handler().Handle(ctx, r)
	}
}

// A logContext holds the attributes of a connection that the JSON format shows in addition to the text.
type logContext struct{ c *conn }

// LogValue implements slog.LogValuer.
func (l logContext) LogValue() slog.Value {
	attrs := []slog.Attr{slog.String("connection", l.c.name)}
	if l.c.user != nil {
		attrs = append(attrs, slog.String("user", l.c.user.UserName))
	}
	if l.c.vhost != nil {
		attrs = append(attrs, slog.String("vhost", l.c.vhost.Name))
	}
	return slog.GroupValue(attrs...)
}

// called returns the connection's name in log lines: its pid and addresses, the client-provided name, and the details
// in more.
func (c *conn) called(more ...string) string {
	var b strings.Builder
	b.WriteString(pid(c.ID) + " (" + c.name)
	if name := c.givenName(); name != "" {
		b.WriteString(" - " + logging.Clean(name))
	}
	for _, m := range more {
		b.WriteString(", " + m)
	}
	b.WriteByte(')')
	return b.String()
}

// place returns the vhost and the user as details for called, or nil before the login.
func (c *conn) place() []string {
	switch {
	case c.user == nil:
		return nil
	case c.vhost == nil:
		return []string{"vhost: 'none'", "user: '" + logging.Clean(c.user.UserName) + "'"}
	}
	return []string{"vhost: '" + logging.Clean(c.vhost.Name) + "'", "user: '" + logging.Clean(c.user.UserName) + "'"}
}

func (c *conn) givenName() string {
	v, _ := c.properties.Lookup("connection_name")
	name, _ := v.(string)
	return name
}

// logAccepted logs the connection's first line, once. It is deferred until the outcome of the handshake is known: when
// a client is refused so often that its refusals are suppressed, this line is suppressed too.
func (c *conn) logAccepted() {
	if c.introduced {
		return
	}
	c.introduced = true
	c.say(slog.LevelInfo, c.srv.log, "accepting AMQP connection "+pid(c.ID)+" ("+c.name+")")
	if name := c.givenName(); name != "" {
		c.say(slog.LevelInfo, c.srv.log,
			"connection "+pid(c.ID)+" ("+c.name+") has a client-provided name: "+logging.Clean(name))
	}
}

func (c *conn) logOpened() {
	c.logAccepted()
	user, vhost := logging.Clean(c.user.UserName), logging.Clean(c.vhost.Name)
	c.say(slog.LevelInfo, c.srv.log,
		"connection "+c.called()+": user '"+user+"' authenticated and granted access to vhost '"+vhost+"'")
}

// logRefused logs why the client is refused.
func (c *conn) logRefused(state, why string) {
	if !c.ShouldLog(why) {
		return
	}
	c.logAccepted()
	more := []string{"state: " + state}
	if c.user != nil {
		more = []string{"user: '" + logging.Clean(c.user.UserName) + "'", more[0]}
	}
	c.say(slog.LevelError, c.srv.log, "Error on AMQP connection "+c.called(more...)+":\n"+logging.Clean(why))
}

// logClosed logs the connection's last line. why is "" after an orderly close by either side.
func (c *conn) logClosed(level slog.Level, why string) {
	if !c.introduced && (why == "" || !c.ShouldLog(why)) {
		return
	}
	c.logAccepted()
	text := "closing AMQP connection " + c.called(c.place()...)
	if why != "" {
		text += ":\n" + logging.Clean(why)
	}
	c.say(level, c.srv.log, text)
}

// logFault logs an error that ends the connection.
func (c *conn) logFault(e *amqp.Error) {
	if c.phase != open || !c.ShouldLog(e.Text) {
		return
	}
	c.say(slog.LevelError, c.srv.log, fmt.Sprintf("Error on AMQP connection %s, channel %d:\n"+
		" operation %s caused a connection exception %s: %q",
		c.called(append(c.place(), "state: running")...), c.faulty, operation(e),
		strings.ToLower(e.Code.String()), logging.Clean(e.Text)))
}

// logFault logs an error that ends the channel.
func (ch *channel) logFault(e *amqp.Error) {
	c := ch.conn
	if !c.ShouldLog(e.Text) {
		return
	}
	c.say(slog.LevelError, c.srv.channelLog, fmt.Sprintf("Channel error on connection %s, channel %d:\n"+
		"operation %s caused a channel exception %s: %s",
		c.called(c.place()...), ch.id, operation(e), strings.ToLower(e.Code.String()), logging.Clean(e.Text)))
}

func operation(e *amqp.Error) string {
	if e.Method == 0 {
		return "none"
	}
	return e.Method.String()
}
