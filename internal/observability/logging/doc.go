// Package logging is the node's log. It writes to the console, to files, to a ring buffer of recent lines, and to sinks
// attached by other packages. cmd/warren opens the log, and internal/node passes its Logger to all components.
//
// The components use only log/slog. Messages that operators search for have RabbitMQ's wording, and the plain format is
// RabbitMQ's, so that existing parsers and alerts keep working:
//
//	2026-05-10 10:11:12.123456+00:00 [info] <0.12.0> accepting AMQP connection <0.12.0> (… -> …)
//
// Three attributes are special. category, given to Logger.With, selects the level that applies. pid identifies the
// source, and is printed between the brackets. context appears only in the JSON format, because the plain message
// already contains that information. The same is true of all other attributes given to With.
//
// The value of an attribute may come from a client: the log shortens it, and keeps it on its line. Text from a client
// that is part of a message must pass Clean, and an error from before the login must pass Redact.
//
// The package does not limit the rate of messages: internal/observability/lograte does that.
package logging
