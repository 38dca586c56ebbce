package config

import (
	"math"
	"net"
	"slices"
	"strconv"
	"time"
)

// StreamPort is the usual port of the stream protocol.
const StreamPort = 5552

// Stream configures the stream protocol, apart from its ports.
type Stream struct {
	FollowsAMQP bool // there are default listeners, unless StreamPorts has its own: see DefaultStreamListeners

	FrameMax        uint32        // bytes, offered in Tune; 0: no limit
	Heartbeat       time.Duration // offered in Tune, whole seconds; 0: no heartbeats
	Credits         int           // unconfirmed messages of a connection at which it is no longer read
	Unblock         int           // free credits at which it is read again
	VerifyChecksums bool          // read and check every chunk that is delivered, instead of using sendfile
}

// Advertised is the address at which clients are told to reach a node. Zero values are chosen by the node.
type Advertised struct {
	Host string
	Port int
}

// DefaultStreamListeners returns the stream listeners of a node that has none configured. Each AMQP listener without
// TLS gets a stream listener on the same interface, so that no client gains access that it did not have. The AMQP ports
// 5672 to 5679 give 5552 to 5559. Other AMQP ports give port 0, because any fixed port might belong to a program that
// starts later.
func (c *Config) DefaultStreamListeners() (out []Listener) {
	if !c.Stream.FollowsAMQP || len(c.StreamPorts.Listeners) > 0 {
		return nil
	}
	web := []string{c.Management.Port, c.Management.TLSPort, c.Prometheus.Port, c.Prometheus.TLSPort}
	for _, l := range c.Listeners {
		host, amqp, _ := net.SplitHostPort(l.Addr)
		n, _ := strconv.Atoi(amqp)
		port := strconv.Itoa(StreamPort + n - 5672)
		if n < 5672 || n > 5679 || slices.Contains(web, port) {
			port = "0"
		}
		out = append(out, Listener{l.Name, net.JoinHostPort(host, port)})
	}
	return out
}

func streamProtocol() []Setting {
	return []Setting{
		{Key: "stream.advertised_host",
			Doc: "Host name or address at which stream clients are told to reach this node. " +
				"The default [depends on how the client connects](stream-protocol.md#addresses).",
			Set: AdvertisedHost(func(c *Config) *string { return &c.StreamPorts.Advertised.Host })},
		{Key: "stream.advertised_port",
			Doc: "Port at which stream clients are told to reach this node. Default: the listener's port.",
			Set: AdvertisedPort(func(c *Config) *int { return &c.StreamPorts.Advertised.Port })},
		{Key: "stream.advertised_tls_host",
			Doc: "Advertised host for clients with TLS. Default: `stream.advertised_host`.",
			Set: AdvertisedHost(func(c *Config) *string { return &c.StreamPorts.AdvertisedTLS.Host })},
		{Key: "stream.advertised_tls_port",
			Doc: "Advertised port for clients with TLS. Default: the TLS listener's port.",
			Set: AdvertisedPort(func(c *Config) *int { return &c.StreamPorts.AdvertisedTLS.Port })},
		{Key: "stream.frame_max", Default: "1048576",
			Doc: "Maximum size in bytes of a client's frames, which also limits its messages. " +
				"With 0, only `max_message_size` applies. A client may choose a lower limit.",
			Set: Bytes(0, math.MaxInt32, func(c *Config) *uint32 { return &c.Stream.FrameMax })},
		{Key: "stream.heartbeat", Default: "60",
			Doc: "Heartbeat interval in seconds that is proposed to clients; 0 proposes none. " +
				"The value that the client returns applies.",
			Set: Seconds16(func(c *Config) *time.Duration { return &c.Stream.Heartbeat })},
		{Key: "stream.initial_credits", Default: "50000",
			Doc: "Number of unconfirmed messages at which a connection's publishers have to wait.",
			Set: count(func(c *Config) *int { return &c.Stream.Credits })},
		{Key: "stream.credits_required_for_unblocking", Default: "12500",
			Doc: "Waiting publishers continue when this many of their messages are confirmed, or when all are " +
				"confirmed.",
			Set: count(func(c *Config) *int { return &c.Stream.Unblock })},
		{Key: "stream.verify_checksums", Default: "false",
			Doc: "`true`: the broker verifies every chunk that it sends, and never uses `sendfile`, which costs CPU. " +
				"`false`: it leaves that to the clients of the stream protocol that are known to verify chunks. " +
				"RabbitMQ has no such setting.",
			Set: Boolean(func(c *Config) *bool { return &c.Stream.VerifyChecksums })},
	}
}

// AdvertisedHost accepts a host, or RabbitMQ's word for an unset value.
func AdvertisedHost(field func(*Config) *string) setter { return Synonym("undefined", "", Text(field)) }

// AdvertisedPort accepts a port, or RabbitMQ's word for an unset value.
func AdvertisedPort(field func(*Config) *int) setter {
	return orInfinity(Limit(0, math.MaxUint16, field))
}

// count accepts a positive number; infinity is the largest.
func count(field func(*Config) *int) setter {
	return Synonym("infinity", strconv.Itoa(math.MaxInt32), Number(1, math.MaxInt32, field))
}
