// Package term handles values whose type is known only at run time: in definitions of policies, in parameters and in
// arguments. It reads and writes them as JSON, converts JSON objects to AMQP tables and back, and prints values as
// Erlang terms, as RabbitMQ's texts do.
//
// A value from JSON is nil, a bool, a string, an int64, a float64, a []any or a map[string]any.
package term
