// Package settings has the settings of MQTT, and registers them with package config. It is apart from package mqtt
// because mqctl reads settings too, and links no broker.
package settings

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// NoSessionExpiry is the session expiry interval with which a session of MQTT never ends.
const NoSessionExpiry = math.MaxUint32

// maxPacket is the largest remaining length that a packet of MQTT can declare.
const maxPacket = 1<<28 - 1

// Config configures MQTT, apart from its ports.
type Config struct {
	Exchange string // the topic exchange of all publishes and subscriptions
	VHost    string // for a client that names no vhost; never ""

	Anonymous config.AnonymousLogin // for a client without a user name; User "": such a client is refused
	CertLogin bool                  // a client with a verified certificate and no user name logs in by its certificate

	MaxSessionExpiry  uint32        // seconds, or NoSessionExpiry
	MaxKeepAlive      time.Duration // whole seconds; 0: the client's choice
	Prefetch          uint16        // unacknowledged deliveries per connection, at least 1
	TopicAliasMaximum uint16        // aliases per connection and direction; 0: none
	MaxSubscriptions  int           // per session; 0: no limit
	MailboxSoftLimit  int           // messages of QoS 0 that wait for a slow client before any is dropped; 0: no limit
	DurableQueueType  string        // classic or quorum

	MaxPacketUnauthenticated, MaxPacketAuthenticated int // bytes, 1 to 268,435,455

	MaxRetainedMessages int   // per vhost; 0: no limit
	MaxRetainedBytes    int64 // likewise

	allowAnonymous bool
	password       *string // of mqtt.default_pass; nil if it is not set
}

// Of returns the part of c that configures MQTT.
func Of(c *config.Config) *Config { return config.Section[Config](c) }

func init() {
	config.Register(&config.Protocol{
		Name: "mqtt", Title: "MQTT", Port: "1883", TLSPort: "8883", Plugin: "rabbitmq_mqtt",
		WebSocket: &config.WebProtocol{Prefix: "web_mqtt", Port: "15675", TLSPort: "15676"},
		Settings:  table(), Derive: derive,
		Anonymous: func(c *config.Config) config.AnonymousLogin { return Of(c).Anonymous },
	})
}

func table() []config.Setting {
	expiry := config.Number(0, NoSessionExpiry, func(c *config.Config) *uint32 { return &Of(c).MaxSessionExpiry })
	return []config.Setting{
		{Key: "mqtt.exchange", Default: "amq.topic",
			Doc: "Topic exchange to which MQTT clients publish and subscribe. It must exist.",
			Set: config.ExchangeName(func(c *config.Config) *string { return &Of(c).Exchange })},
		{Key: "mqtt.vhost",
			Doc: "Vhost of an MQTT client that names none. Default: `default_vhost`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).VHost })},
		{Key: "mqtt.allow_anonymous", Default: "true",
			Doc: "`true`: a client without a user name logs in as `mqtt.default_user`. " +
				"The back ends and `loopback_users` apply as to any login.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).allowAnonymous })},
		{Key: "mqtt.default_user",
			Doc: "User as whom a client without a user name logs in. Default: `anonymous_login_user`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).Anonymous.User })},
		{Key: "mqtt.default_pass", Secret: true,
			Doc: "Password of `mqtt.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *config.Config, _, value string) error {
				Of(c).password = &value
				return nil
			}},
		{Key: "mqtt.ssl_cert_login", Default: "false",
			Doc: "`true`: a client with a verified certificate and without a user name logs in as the user that " +
				"`ssl_cert_login_from` finds in the certificate.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).CertLogin })},
		{Key: "mqtt.max_session_expiry_interval_seconds", Default: "86400",
			Doc: "Seconds for which a session outlasts its connection at most; `infinity` is no limit. " +
				"A session of MQTT 3 that is not clean lasts this long.",
			Set: config.Synonym("infinity", strconv.FormatUint(NoSessionExpiry, 10), expiry)},
		{Key: "mqtt.subscription_ttl",
			Doc: "Prevents the start, as in RabbitMQ 3.13: `mqtt.max_session_expiry_interval_seconds` has replaced it.",
			Set: func(*config.Config, string, string) error {
				return errors.New("mqtt.max_session_expiry_interval_seconds has replaced it, " +
					"in seconds instead of milliseconds")
			}},
		{Key: "mqtt.max_keep_alive_seconds", Default: "0",
			Doc: "Longest keep alive that a client of MQTT 5 is granted; 0 grants the client's choice. " +
				"RabbitMQ has no such setting.",
			Set: config.Seconds16(func(c *config.Config) *time.Duration { return &Of(c).MaxKeepAlive })},
		{Key: "mqtt.prefetch", Default: "10",
			Doc: "Maximum number of unacknowledged messages on their way to a client; 0 means 65535. " +
				"The Receive Maximum of a client of MQTT 5 replaces this limit.",
			Set: config.Limit(0, math.MaxUint16, func(c *config.Config) *uint16 { return &Of(c).Prefetch })},
		{Key: "mqtt.topic_alias_maximum", Default: "16",
			Doc: "Maximum number of topic aliases of a connection in each direction; 0 allows none.",
			Set: config.Number(0, math.MaxUint16, func(c *config.Config) *uint16 { return &Of(c).TopicAliasMaximum })},
		{Key: "mqtt.max_subscriptions", Default: "20000",
			Doc: "Maximum number of subscriptions of a session; `infinity` is no limit. RabbitMQ has no such setting.",
			Set: config.Limit(0, math.MaxInt32, func(c *config.Config) *int { return &Of(c).MaxSubscriptions })},
		{Key: "mqtt.max_retained_messages", Default: "1000000", Live: true,
			Doc: "Maximum number of retained messages in a vhost; `infinity` is no limit. " +
				"RabbitMQ has no such setting.",
			Set: config.Limit(0, math.MaxInt32, func(c *config.Config) *int { return &Of(c).MaxRetainedMessages })},
		{Key: "mqtt.max_retained_bytes", Default: "256MiB", Live: true,
			Doc: "Maximum size in bytes of the retained messages of a vhost, with their topics and properties; " +
				"0 is no limit. RabbitMQ has no such setting.",
			Set: config.Bytes(0, math.MaxInt64, func(c *config.Config) *int64 { return &Of(c).MaxRetainedBytes })},
		{Key: "mqtt.max_packet_size_unauthenticated", Default: "65536",
			Doc: "Maximum size in bytes of a packet before the login. This limits the size of a will.",
			Set: config.Bytes(1, maxPacket, func(c *config.Config) *int { return &Of(c).MaxPacketUnauthenticated })},
		{Key: "mqtt.max_packet_size_authenticated", Default: "268435455",
			Doc: "Maximum size in bytes of a packet after the login. `max_message_size` applies as well.",
			Set: config.Bytes(1, maxPacket, func(c *config.Config) *int { return &Of(c).MaxPacketAuthenticated })},
		{Key: "mqtt.durable_queue_type", Default: "classic",
			Doc: "Type of the queue for QoS 1 and 2 of a new session that outlasts its connection: `classic` or " +
				"`quorum`. Both types are mirrored.",
			Set: config.OneOf(func(c *config.Config, v string) { Of(c).DurableQueueType = v }, "classic", "quorum")},
		{Key: "mqtt.mailbox_soft_limit", Default: "200",
			Doc: "Number of messages of QoS 0 that may wait for a slow client with a clean session before such " +
				"messages are dropped; 0 drops none.",
			Set: config.Limit(0, math.MaxInt32, func(c *config.Config) *int { return &Of(c).MailboxSoftLimit })},
	}
}

// derive sets the defaults that depend on other settings.
func derive(c *config.Config) {
	m := Of(c)
	m.VHost = cmp.Or(m.VHost, c.DefaultVhost, "/")
	m.Prefetch = cmp.Or(m.Prefetch, math.MaxUint16)
	m.Anonymous.User = cmp.Or(m.Anonymous.User, c.Anonymous.User)
	m.Anonymous.Password = *cmp.Or(m.password, &c.Anonymous.Password)
	if !m.allowAnonymous {
		m.Anonymous = config.AnonymousLogin{}
	}
	c.FirstFrameMax = max(c.FirstFrameMax, m.MaxPacketUnauthenticated)
}
