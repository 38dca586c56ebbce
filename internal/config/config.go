// Package config reads Warren's settings: files in the formats and with the key names of RabbitMQ's rabbitmq.conf and
// advanced.config, then the environment. internal/node loads the settings at start, and passes each component its part
// of the Config.
//
// One table (settings_*.go) defines every setting: its key, default, documentation with the unit, and the function that
// stores it. The parser, Default, docs/reference/config.md and docs/reference/warren.conf.sample are derived from that
// table. To add a setting, add a field to Config and an entry to the table, and run `make generate`. A protocol has its
// settings in a package of its own: see Register.
//
// An existing rabbitmq.conf must work as it is. So unknown keys, and values that RabbitMQ starts with, only cause a
// warning. Other invalid values are errors with file and line. The package does not watch files: internal/node reloads
// the settings on request.
package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"syscall"
	"time"
)

// Config holds all settings of one node. Load or Default creates a Config, which does not change afterwards.
type Config struct {
	Ports       // of AMQP; see PortsOf
	StreamPorts Ports
	TLS         TLS
	Stream      Stream

	Management HTTP // the management API
	API        API  // behaviour of the management API
	Prometheus HTTP // metrics
	Metrics    Metrics
	Doctor     Doctor

	Backup         Backup
	OTLPEndpoint   string // "": no spans are made
	SchemaRegistry SchemaRegistry
	Health         HTTP // /healthz and /readyz, without authentication

	ProxyTrusted []string // networks, in the format of netip.ParsePrefix, whose connections may have a PROXY header

	HandshakeTimeout    time.Duration // from accept to connection.open-ok; 0: no limit
	TLSHandshakeTimeout time.Duration // the part of HandshakeTimeout for TLS

	Heartbeat       time.Duration // offered in connection.tune, whole seconds; 0: no heartbeats
	FrameMax        uint32        // bytes including header and end octet, offered in connection.tune; 0: no limit
	InitialFrameMax int           // bytes, before the login
	FirstFrameMax   int           // the same for the protocol that allows most
	ChannelMax      uint16        // per connection, offered in connection.tune; 0: no limit
	MaxMessageSize  int64         // bytes of the body
	ConsumerTimeout time.Duration // deliveries unacknowledged for longer close their channel; 0: no limit

	// For this node; 0 allows none, Unlimited means no limit.
	ConnectionMax int // authenticated connections
	SocketMax     int

	// For this node; 0: no limit.
	ChannelMaxPerNode     int
	ConsumerMaxPerChannel int
	VHostMax              int
	QueueMax              int
	ExchangeMax           int

	DefaultUser        string   // created if there are no users
	DefaultPass        string   // of DefaultUser
	BackupPassword     string   // of BackupUser; "": the node does not create that user
	DefaultUserTags    []string // of DefaultUser, sorted
	DefaultVhost       string   // created if there are no vhosts
	DefaultPermissions Permissions

	LoopbackUsers []string // may log in only from this machine; sorted
	Mechanisms    []string // SASL mechanisms, in the order in which they are offered
	Anonymous     AnonymousLogin
	CertLogin     CertLogin
	Backends      Backends

	Credentials     Credentials
	DefaultUsers    []DefaultUser
	DefaultPolicies []DefaultPolicy // operator policies
	DefaultLimits   []DefaultLimits
	Definitions     Definitions

	TotalMemory                 int64 // bytes that the node may use; 0: detected
	Budgets                     Budgets
	MemoryHighWatermark         float64 // share of the machine's memory above which publishers are blocked
	MemoryHighWatermarkAbsolute int64   // the same in bytes; 0: use MemoryHighWatermark
	DiskFreeLimit               int64   // free bytes on the data folder's disk below which publishers are blocked
	DiskFreeLimitRelative       float64 // the same as a multiple of the machine's memory; 0: use DiskFreeLimit

	Shovels []Shovel // shovels that belong to no vhost
	Links   Links

	EventVhost       string // vhost of amq.rabbitmq.event; "": DefaultVhost
	DefaultQueueType string // for vhosts without a default of their own; "": classic
	ClusterName      string // shown to clients; "": the node's name
	NodeName         string // "": derived from the host name
	Log              Log
	Cluster          Cluster

	DataDir    string // folder of all data of the node
	PIDFile    string // contains the process's ID while the node runs; "": none
	CacheBytes int64  // messages kept in memory, in all queues together
	InboxBytes int64  // message bodies in one queue's inbox above which publishers wait
	// Message bodies waiting to be written to one connection; above this limit, consumers without prefetch wait.
	OutboxBytes int64
	CommitDelay int // milliseconds that a write of messages may wait for more; 0: none

	TransactionTimeout time.Duration // after which an undecided transaction is given up

	FinalizeAfter time.Duration // from the upgrade of the last node to the automatic finalisation; 0: never

	ScrubInterval   time.Duration // 0: no scrub in the background
	ScrubCPUPercent float64       // of one core

	sections map[any]any // see Section
	sources  Sources
	assigned []Assignment // from the sources, in order
	values   []Value      // in the table's order
	decoder  decoder
}

// A Shovel is a shovel that belongs to no vhost. Definition is a JSON object.
type Shovel struct{ Name, Definition string }

// A Listener is an address at which connections are accepted.
type Listener struct {
	Name string // last word of its key, for logs
	Addr string // host:port in the format of net.Listen; an empty host means all interfaces, port 0 any free port
}

// Metrics configures the metrics for Prometheus.
type Metrics struct {
	Path      string
	PerObject bool // Path has the metrics of each queue, connection and channel instead of totals
}

// HTTP configures the listeners of one of the HTTP services.
type HTTP struct {
	IP, Port       string // without TLS. IP "": all interfaces; Port "0": any free one, "": no listener
	TLSIP, TLSPort string // the same with TLS
	TLS            TLS    // files that are not set are taken from Config.TLS

	old struct { // from the old key management.listener
		ip, port string
		secure   bool
	}
}

// Addr returns the address without TLS in the format of net.Listen, "" if there is none.
func (h HTTP) Addr() string { return join(h.IP, h.Port) }

// TLSAddr returns the address with TLS, "" if there is none.
func (h HTTP) TLSAddr() string { return join(h.TLSIP, h.TLSPort) }

func join(ip, port string) string {
	if port == "" {
		return ""
	}
	return net.JoinHostPort(ip, port)
}

// Permissions are the default user's permissions in the default vhost: regular expressions for names.
type Permissions struct {
	Configure, Write, Read string
}

// Definitions configures the definitions that a node imports at start.
type Definitions struct {
	Path          string // a file, or a folder with *.json files; "": none
	Remote        bool   // read from URL instead of Path
	URL           string
	TLS           TLS  // VerifyPeer refers to the server's certificate
	SkipUnchanged bool // skip the import if the files have not changed since the last start
	Strict        bool // refuse a file if any entry is invalid
	WithDefaults  bool // create the default user and vhost in spite of the import; no setting has this
}

// TCP holds socket options for accepted connections. Zero means the system's default.
type TCP struct {
	NoDelay       bool
	KeepAlive     bool
	SendBuffer    int // bytes
	ReceiveBuffer int // bytes
}

// Credentials are the rules for new passwords.
type Credentials struct {
	Validator string // ValidateNothing, ValidateLength or ValidateRegexp
	MinLength int    // characters
	Regexp    string
}

// CertLogin selects the part of a certificate from which the mechanism EXTERNAL takes the user name.
type CertLogin struct {
	From     string // distinguished_name, common_name, subject_alternative_name or subject_alt_name
	SANType  string // type of alternative name: dns, ip, email or uri
	SANIndex int    // index among the names of that type
}

// A DefaultUser gets permissions in each new vhost that matches VhostPattern. The user is created if it does not exist.
type DefaultUser struct {
	Name         string
	Password     string // "": no password
	Tags         []string
	VhostPattern string // regular expression; "" matches all
	Permissions  Permissions
}

// A DefaultPolicy is an operator policy that is added to each new vhost that matches VhostPattern.
type DefaultPolicy struct {
	Name         string
	VhostPattern string // regular expression; "" matches all
	QueuePattern string
	ApplyTo      string
	Definition   map[string]any // as in a policy: integers are int64
}

// DefaultLimits are the limits of a new vhost. The first entry that matches applies.
type DefaultLimits struct {
	Name           string
	Pattern        string           // regular expression; "" matches all
	MaxConnections int              // -1: not set
	MaxQueues      int              // -1: not set
	Quotas         map[string]int64 // the other limits, by their names in the management API
}

// Unlimited is the value of a number of connections without a limit.
const Unlimited = math.MaxInt

// Default returns the settings of a node without a file.
func Default() *Config {
	c := tableDefaults()
	c.deriveProtocols()
	return c
}

// tableDefaults returns the defaults that depend on no other setting.
func tableDefaults() *Config {
	c := &Config{sections: map[any]any{}}
	c.Stream.FollowsAMQP = true
	c.Backends.Chain = []Link{{BackendInternal, BackendInternal}}
	for _, s := range all() {
		if s.Default == "" {
			continue
		}
		for _, kv := range s.defaults() {
			if err := s.Set(c, kv.part, kv.value); err != nil {
				panic("config: the default of " + s.Key + " does not fit: " + err.Error())
			}
		}
	}
	return c
}

// Budgets are the sizes of the memory budgets, as fractions of the memory watermark. 0 means no limit.
type Budgets struct {
	Definitions, Connections, Buffers, Messages, Timers, Tracking, Transactions, Retained float64
}

// ListenError says why addr cannot be opened for a purpose, and names the setting that moves the listener. Errors that
// are not about the address are returned unchanged.
func ListenError(addr, purpose, setting string, err error) error {
	var failed *net.OpError
	if !errors.As(err, &failed) || failed.Op != "listen" {
		return err
	}
	remedy := "choose another address"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		remedy = "another broker probably runs: stop it, or choose another port"
	case errors.Is(err, syscall.EACCES):
		remedy = "choose a port above 1023"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		remedy = "choose an address of this machine"
	}
	return fmt.Errorf("cannot listen on %s for %s: %w; %s with %s", addr, purpose, failed.Err, remedy, setting)
}
