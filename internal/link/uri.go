package link

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// A URI contains a broker's address and the login, in the format of RabbitMQ's clients.
type URI struct {
	Host     string // "": this node
	Port     string
	Secure   bool
	VHost    string
	User     string // "" for this node: the node itself
	Password string

	Mechanisms []string // SASL mechanisms; nil: PLAIN
	Heartbeat  time.Duration
	Timeout    time.Duration // for connecting and authenticating
	ChannelMax uint16

	// For AMQP 1.0:
	AMQP10     bool   // set by the Dialer
	SASL       string // anon, plain, external or none; "": as Mechanisms, or anon without a user
	Hostname   string // for open, unless it names a vhost; "": Host
	NamesUser  bool   // User is not the default
	NamesVHost bool   // VHost is not the default

	CAFile, CertFile, KeyFile string
	KeyPassword               string // of KeyFile, if that is encrypted
	Verify                    bool   // verify the server's certificate
	ServerName                string // expected name in the certificate; "": Host
	AnyName                   bool   // accept any name in the certificate

	Safe string // URI for display, without user, password and options
	// Ambiguous means that Host, Port and VHost may be parts of a password, and must not be shown. See
	// parameter.MaskAmbiguous.
	Ambiguous bool
}

const (
	connectTimeout = 30 * time.Second
	vhostPrefix    = "vhost:" // of a hostname that names a vhost
)

// ParseURI parses s. vhost is used if the URI has none.
func ParseURI(s, vhost string) (*URI, error) {
	u, err := url.Parse(s)
	if err != nil {
		// err contains user and password.
		return nil, errors.New("the URI cannot be read; what is special in a user's name or password is written as %XX")
	}
	if u.Scheme != "amqp" && u.Scheme != "amqps" {
		return nil, fmt.Errorf("the URI begins with %s, not with amqp or amqps", u.Scheme)
	}
	q := u.Query()
	out := &URI{
		Host:        u.Hostname(),
		Port:        u.Port(),
		Secure:      u.Scheme == "amqps",
		VHost:       vhost,
		Timeout:     connectTimeout,
		Heartbeat:   10 * time.Second,
		CAFile:      q.Get("cacertfile"),
		CertFile:    q.Get("certfile"),
		KeyFile:     q.Get("keyfile"),
		KeyPassword: q.Get("password"),
		Verify:      q.Get("verify") != "verify_none",
		ServerName:  q.Get("server_name_indication"),
		Mechanisms:  q["auth_mechanism"],
		SASL:        q.Get("sasl"),
		Hostname:    q.Get("hostname"),
		NamesUser:   u.User != nil,
	}
	if out.ServerName == "disable" {
		out.ServerName, out.AnyName = "", true
	}
	if vhost, ok := strings.CutPrefix(out.Hostname, vhostPrefix); ok {
		out.VHost, out.NamesVHost = vhost, true
	}
	if path := strings.TrimPrefix(u.Path, "/"); path != "" {
		out.VHost, out.NamesVHost = path, true
	}
	if out.Port == "" {
		out.Port = "5672"
		if out.Secure {
			out.Port = "5671"
		}
	}
	if out.Host != "" {
		out.User, out.Password = "guest", "guest"
	}
	if u.User != nil {
		out.User = u.User.Username()
		if p, ok := u.User.Password(); ok {
			out.Password = p
		}
	}
	out.Safe = u.Scheme + "://" + u.Host + u.EscapedPath()
	if masked := parameter.MaskAmbiguous(s); masked != "" {
		out.Safe, out.Ambiguous = masked, true
	}
	return out, out.options(q)
}

// options checks sasl, and parses the numeric options.
func (u *URI) options(q url.Values) error {
	if !slices.Contains([]string{"", "anon", "plain", "external", "none"}, u.SASL) {
		return errors.New("the URI's sasl is not anon, plain, external or none")
	}
	for _, o := range []struct {
		name string
		set  func(int)
	}{
		{"heartbeat", func(n int) { u.Heartbeat = time.Duration(n) * time.Second }},
		{"idle_time_out", func(n int) { u.Heartbeat = time.Duration(n) * time.Millisecond }},
		{"connection_timeout", func(n int) { u.Timeout = time.Duration(n) * time.Millisecond }},
		{"channel_max", func(n int) { u.ChannelMax = uint16(min(n, 65535)) }},
	} {
		if !q.Has(o.name) {
			continue
		}
		n, err := strconv.Atoi(q.Get(o.name))
		if err != nil || n < 0 {
			return fmt.Errorf("the URI's %s is not a number", o.name)
		}
		o.set(n)
	}
	return nil
}

func (u *URI) addr() string { return net.JoinHostPort(u.Host, u.Port) }
