package amqp

import (
	"crypto/rand"
	"encoding/base64"
	"strings"
)

// GeneratedName returns a new unique name: prefix and 22 characters, the form of RabbitMQ's generated names.
func GeneratedName(prefix string) string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// StripName removes carriage returns and line feeds from the name of a queue or exchange, as RabbitMQ does.
func StripName(name string) string {
	if !strings.ContainsAny(name, "\r\n") {
		return name
	}
	return strings.NewReplacer("\r", "", "\n", "").Replace(name)
}

// IsReservedName reports whether name is reserved for exchanges and queues of the broker.
func IsReservedName(name string) bool { return strings.HasPrefix(name, "amq.") }
