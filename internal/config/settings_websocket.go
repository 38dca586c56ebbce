package config

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
)

// WebSocket configures the listeners of one protocol over WebSocket. By default there are none.
type WebSocket struct {
	HTTP
	Path          string   // of the request that opens a connection; begins with a slash
	Origins       []string // of the web pages that may connect: scheme://host[:port] in lower case, with * for any text
	ProxyProtocol bool     // every connection begins with a PROXY protocol header
	Binary        bool     // binary messages even for text
}

// A WebProtocol describes the settings of a client protocol over WebSocket.
type WebProtocol struct {
	Prefix        string    // of its settings, without the dot
	Port, TLSPort string    // the usual ones
	Settings      []Setting // further ones, which are stored in WebSocketOf

	Name, Title string // of the Protocol; set by WebProtocols
}

// WebProtocols returns the protocols that clients can use over WebSocket.
func WebProtocols() (list []WebProtocol) {
	for _, p := range registered {
		if p.WebSocket != nil {
			w := *p.WebSocket
			w.Name, w.Title = p.Name, p.Title
			list = append(list, w)
		}
	}
	return list
}

// WebSocketOf returns the listeners of the WebProtocol with a prefix.
func (c *Config) WebSocketOf(prefix string) *WebSocket { return section[WebSocket](c, prefix) }

func (p WebProtocol) field(c *Config) *WebSocket { return c.WebSocketOf(p.Prefix) }

func webSockets() (out []Setting) {
	for _, p := range WebProtocols() {
		out = slices.Concat(out, p.settings(), p.Settings)
	}
	return out
}

func (p WebProtocol) settings() []Setting {
	what := p.Title + " over WebSocket"
	out := []Setting{
		{Key: p.Prefix + ".tcp.port",
			Doc: "Port for " + what + ", usually " + p.Port + ". " + closedWithout("rabbitmq_"+p.Prefix),
			Set: Port(func(c *Config) *string { return &p.field(c).Port })},
		{Key: p.Prefix + ".tcp.ip",
			Doc: "Address for this port. Default: all interfaces.",
			Set: ip(func(c *Config) *string { return &p.field(c).IP })},
		{Key: p.Prefix + ".tcp.listener",
			Doc: "Both in one setting, as `host:port`; `none` disables the port.",
			Set: hostAndPort(func(c *Config) (host, port *string) { return &p.field(c).IP, &p.field(c).Port })},
		{Key: p.Prefix + ".ssl.port",
			Doc: "Port for " + what + " with TLS, such as " + p.TLSPort + ".",
			Set: Port(func(c *Config) *string { return &p.field(c).TLSPort })},
		{Key: p.Prefix + ".ssl.ip",
			Doc: "Address for this port. Default: all interfaces.",
			Set: ip(func(c *Config) *string { return &p.field(c).TLSIP })},
		{Key: p.Prefix + ".ssl.listener",
			Doc: "Both in one setting, as `host:port`; `none` disables the port.",
			Set: hostAndPort(func(c *Config) (host, port *string) { return &p.field(c).TLSIP, &p.field(c).TLSPort })},
		{Key: p.Prefix + ".ws_path", Default: "/ws",
			Doc: "Path in the URL of " + what + ".",
			Set: func(c *Config, _, value string) error {
				if strings.ContainsAny(value, " ?#") {
					return fmt.Errorf("%q is not a path", value)
				}
				p.field(c).Path = "/" + strings.TrimPrefix(value, "/")
				return nil
			}},
		{Key: p.Prefix + ".allow_origins.$n",
			Doc: "Origin whose web pages may connect, such as `https://app.example.com`; `*` stands for any text. " +
				"Without this list, [foreign pages](../guides/websocket.md#origins) may connect, but need a secret.",
			Set: origin(func(c *Config) *[]string { return &p.field(c).Origins })},
		{Key: p.Prefix + ".allow_origins",
			Doc: "`none` empties the list.",
			Set: none(func(c *Config) { p.field(c).Origins = nil })},
		proxyProtocol(p.Prefix+".", "connection for "+what, func(c *Config) *bool { return &p.field(c).ProxyProtocol }),
	}
	return append(out, tlsOptions(p.Prefix+".ssl", what, func(c *Config) *TLS { return &p.field(c).TLS })...)
}

// hostAndPort accepts what listener accepts, or none.
func hostAndPort(fields func(*Config) (host, port *string)) setter {
	return func(c *Config, _, value string) error {
		host, port := fields(c)
		if value == "none" {
			*port = ""
			return nil
		}
		var one []Listener
		err := listener(func(*Config) *[]Listener { return &one })(c, "", value)
		if err == nil {
			*host, *port, err = net.SplitHostPort(one[0].Addr)
		}
		return err
	}
}

// origin collects origins, in the form in which browsers send them: in lower case, and without a default port.
func origin(field func(*Config) *[]string) setter {
	return func(c *Config, _, value string) error {
		o := strings.TrimSuffix(strings.ToLower(value), "/")
		if !slices.Contains([]string{"*", "null"}, o) {
			u, err := url.Parse(strings.ReplaceAll(o, "*", "0"))
			if err != nil || u.Scheme == "" || u.Host == "" || u.String() != u.Scheme+"://"+u.Host {
				return fmt.Errorf("%q is not an origin such as https://app.example.com", value)
			}
			o = strings.TrimSuffix(o, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
		}
		*field(c) = append(*field(c), o)
		return nil
	}
}
