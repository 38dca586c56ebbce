package rabbitstream

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// verifyingClients lists the only clients that may get bytes which the broker has not verified. With its default
// settings each of them checks the CRC of every chunk, and passes no message of a damaged chunk on. A row needs a look
// at the client's source, and counts from the version that was looked at.
var verifyingClients = [...]struct {
	product, platform string
	major, minor      int
}{
	{"RabbitMQ Stream", "Java", 1, 0},
	{"RabbitMQ Stream", "Golang", 1, 8}, // before 1.6 it checks only on request
	{"RabbitMQ Stream", "Python", 1, 1}, // rstream
	{"Warren perf", "", 0, 0},           // it discards the messages, and stands for the others in benchmarks
}

// verifiesChecksums reports whether the client with the peer properties is among verifyingClients.
func verifiesChecksums(properties amqp.Table) bool {
	text := properties.Text
	var major, minor int
	_, _ = fmt.Sscanf(text("version"), "%d.%d", &major, &minor) // an unknown version counts as 0.0
	for _, c := range verifyingClients {
		if c.product == text("product") && c.platform == text("platform") {
			return major > c.major || major == c.major && minor >= c.minor
		}
	}
	return false
}

// takesUnverified reports whether chunks may go from their files to the socket, so that the broker never sees them.
func (c *conn) takesUnverified() bool {
	return c.SendsFiles() && !c.srv.opt.VerifyChecksums && verifiesChecksums(c.Properties)
}
