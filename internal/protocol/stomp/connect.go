package stomp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/transport"
)

// lacksConnect reports whether data begins with another frame than CONNECT. It then logs the client in, or fails. It
// does not wait for the whole frame, because a client may send only little before its login.
func (c *conn) lacksConnect(data []byte) bool {
	const commandMax = len("UNSUBSCRIBE\r\n")
	line, _, whole := bytes.Cut(data[:min(len(data), commandMax)], []byte{'\n'})
	command := amqp.StringView(bytes.TrimSuffix(line, []byte{'\r'}))
	undecided := !whole && len(line) < commandMax && bytes.IndexByte(line, 0) < 0
	switch {
	case command == "CONNECT" || command == "STOMP" || undecided:
		return false
	case !c.srv.opt.ImplicitConnect || !whole:
		c.fail(faultf(illegalCommand, "a connection must begin with CONNECT or STOMP, and not with %s", quote(command)))
	default:
		c.decoder = decoder{sizeMax: c.decoder.sizeMax}
		c.implicit = true
		if err := c.logIn(&frame{}); err != nil {
			c.fail(err)
		} else {
			c.establish(0, 0)
		}
	}
	return true
}

// connect handles CONNECT and STOMP.
func (c *conn) connect(f *frame) error {
	if c.phase != opening {
		return faultf(illegalCommand, "the client is connected already")
	}
	receive, send, err := negotiateHeartbeats(f)
	if err != nil {
		return err
	}
	c.Heartbeat = receive
	if err := c.logIn(f); err != nil {
		return err
	}
	b := []byte("CONNECTED\n")
	if !c.srv.opt.HideServer {
		b = fmt.Appendf(b, "server:%s/%s\n", c.srv.env.Product, c.srv.env.Version)
	}
	c.Send(fmt.Appendf(b, "session:%s\nheart-beat:%d,%d\nversion:%s\n\n\x00",
		c.sessionID, send.Milliseconds(), receive.Milliseconds(), c.version))
	c.establish(receive, send)
	return nil
}

// establish ends the handshake. receive and send are the intervals of heart-beats; 0 means none.
func (c *conn) establish(receive, send time.Duration) {
	const never = 100 * 365 * 24 * time.Hour
	if send == 0 && receive > 0 {
		send = never // with 0 the transport would not watch the client either
	}
	c.SetSilenceMax(2 * receive)
	c.EndHandshake(send)
	c.phase = open
}

// negotiateVersion returns the highest version that the client accepts. Spec: "Protocol Negotiation".
func negotiateVersion(f *frame) (best version, err error) {
	accepted, ok := f.lookup("accept-version")
	if !ok {
		return v10, nil
	}
	highest := -1
	for name := range strings.SplitSeq(accepted, ",") {
		highest = max(highest, slices.Index(versionNames[:], strings.TrimSpace(name)))
	}
	if highest < 0 {
		return v10, faultf(versionMismatch, "Supported versions are %s", strings.Join(versionNames[:], ","))
	}
	return version(highest), nil
}

// negotiateHeartbeats returns the intervals at which the broker expects and sends heart-beats; 0 means none. They are
// those of the client, but the transport looks at a connection only once a second. Spec: "Heart-beating".
func negotiateHeartbeats(f *frame) (receive, send time.Duration, err error) {
	text, ok := f.lookup("heart-beat")
	if !ok {
		return 0, 0, nil
	}
	first, second, _ := strings.Cut(text, ",")
	var intervals [2]time.Duration
	for i, field := range [...]string{first, second} {
		ms, err := strconv.ParseUint(strings.TrimSpace(field), 10, 32)
		if err != nil {
			return 0, 0, errHeader("heart-beat", text, "two numbers of milliseconds, such as 10000,10000")
		}
		if ms > 0 {
			intervals[i] = max(time.Duration(ms)*time.Millisecond, transport.SweepEvery)
		}
	}
	return intervals[0], intervals[1], nil
}

// logIn logs the client in, and opens its vhost and its channel. f is its CONNECT, or an empty frame.
func (c *conn) logIn(f *frame) (err error) {
	c.version, err = negotiateVersion(f)
	if err != nil {
		return err
	}
	c.decoder.version = c.version
	c.SetService(c.srv.services[c.version])
	c.FrameMax, c.ChannelMax = c.srv.opt.FrameMax, 1
	c.Properties = amqp.Table{{Name: "product", Value: "STOMP client"}}
	if name := f.get("client-id"); name != "" { // as in ActiveMQ
		name = strings.Clone(name[:min(len(name), nameMax)])
		c.Properties = c.Properties.With("connection_name", strings.ToValidUTF8(name, ""))
	}
	login := f.get("login")
	if err := c.authenticate(login, f.get("passcode")); err != nil {
		text := "Access refused for user '" + auth.SafeName(login) + "'"
		if login == "" {
			text = "Access refused for a client without the header login"
		}
		return loggedAs{&fault{badConnect, text}, err}
	}
	vhost := c.vhostOf(f.get("host"))
	if _, err := c.srv.env.Broker.VHost(vhost); err != nil {
		return loggedAs{errVHost(vhost), err}
	}
	c.sessionID = amqp.GeneratedName("session-")
	if err := c.Open(vhost); err != nil {
		if c.Access().User.CheckVhost(vhost) != nil {
			return loggedAs{errVHost(vhost), err}
		}
		return err
	}
	if err := c.OpenChannel(&c.channel, 1, c); err != nil {
		return err
	}
	return c.channel.EnableConfirms()
}

// authenticate logs the client in with the headers login and passcode, which may be empty.
func (c *conn) authenticate(login, passcode string) error {
	switch opt := &c.srv.opt; {
	case login == "" && opt.CertLogin && c.Peer().CertSubject() != "":
		return c.Login("EXTERNAL", nil)
	case login != "" || passcode != "": // a token needs no name
		return c.Login("PLAIN", []byte("\x00"+login+"\x00"+passcode))
	case opt.Anonymous.User != "":
		return c.Login("ANONYMOUS", []byte("\x00"+opt.Anonymous.User+"\x00"+opt.Anonymous.Password))
	}
	return errors.New("the client has sent no login, and stomp.default_user is none")
}

// errVHost returns the fault for a vhost that is missing or forbidden.
func errVHost(name string) *fault {
	return faultf(badConnect, "Virtual host '%s' access denied", strings.Trim(quote(name), `"`))
}

// A loggedAs is a fault of which the log learns more than the client.
type loggedAs struct {
	*fault
	cause error
}

// vhostOf returns the vhost for the header host. STOMP 1.2 requires that header, so most clients send the name of the
// broker's machine. Any other name is taken for a vhost: a mistyped vhost must not lead to the default one.
func (c *conn) vhostOf(host string) string {
	if host == "" {
		return c.srv.opt.DefaultVHost
	}
	if _, err := c.srv.env.Broker.VHost(host); err != nil && c.isOwnHost(host) {
		return c.srv.opt.DefaultVHost
	}
	return strings.Clone(host)
}

// lookupTimeout is how long a login waits for the addresses of the name in its header host.
const lookupTimeout = 2 * time.Second

// isOwnHost reports whether host is an address, or a name by which the client can have reached this node.
func (c *conn) isOwnHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return true
	}
	machine, _ := os.Hostname()
	_, node, _ := strings.Cut(c.srv.env.Broker.Node(), "@")
	names := []string{"localhost", machine, node, c.RequestedHost()}
	if slices.ContainsFunc(names, func(name string) bool { return name != "" && strings.EqualFold(name, host) }) {
		return true
	}
	c.SetBusy(true)
	defer c.SetBusy(false)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip", strings.Clone(host))
	return slices.ContainsFunc(found, func(ip net.IP) bool {
		behindProxy, _ := transport.HostPort(c.Local)
		direct, _ := transport.HostPort(c.Socket().LocalAddr())
		return ip.String() == behindProxy || ip.String() == direct
	})
}
