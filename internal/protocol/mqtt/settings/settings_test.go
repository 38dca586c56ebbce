package settings_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	_ "github.com/warrenmq/warren/internal/config/all" // some rows have the keys of other protocols
	"github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	"github.com/warrenmq/warren/internal/test/needs"
)

func TestMQTTAndWebSocketSettings(t *testing.T) {
	needs.Protocols(t, needs.STOMP, needs.AMQP10)
	const terms = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="
	ports := func(c *config.Config) any {
		return []any{c.PortsOf("mqtt").Listeners, c.PortsOf("stomp").Listeners,
			c.WebSocketOf("web_mqtt").Addr(), c.WebSocketOf("web_stomp").Addr(), c.WebSocketOf("web_amqp").Addr()}
	}
	anonymous := func(c *config.Config) any { return settings.Of(c).Anonymous }
	origins := func(c *config.Config) any { return c.WebSocketOf("web_stomp").Origins }
	secure := func(c *config.Config) any {
		return c.WebSocketOf("web_mqtt").TLSAddr() + " " + c.WebSocketOf("web_mqtt").TLS.CertFile
	}
	for _, tt := range []struct {
		text  string
		field func(*config.Config) any // nil: want is a part of the error
		want  string
	}{
		{"", ports, "[[] []   ]"},
		{"mqtt.listeners.tcp.a = 1\nstomp.listeners.tcp.b = ::1:2\nweb_mqtt.tcp.port = 3\nweb_stomp.port = 4\n" +
			"web_amqp.tcp.listener = 127.0.0.1:5", ports, "[[{a :1}] [{b [::1]:2}] :3 :4 127.0.0.1:5]"},
		{terms + `-rabbitmq_mqtt tcp_listeners [1] -rabbitmq_stomp tcp_listeners [{"::1",2}] ` +
			`-rabbitmq_web_mqtt tcp_config [{port,3},{ip,"10.0.0.1"}] -rabbitmq_web_stomp tcp_config []`,
			ports, "[[{1 :1}] [{1 [::1]:2}] 10.0.0.1:3  ]"},
		{"mqtt.proxy_protocol = true",
			func(c *config.Config) any { return []bool{c.PortsOf("mqtt").ProxyProtocol, c.ProxyProtocol} },
			"[true false]"},
		{"web_mqtt.proxy_protocol = true\nwarren.proxy_protocol.trusted.1 = ::1", nil, "set one of them"},
		{"web_mqtt.ssl.port = 1", nil, "needs web_mqtt.ssl.certfile"},
		{"web_mqtt.ssl.port = 1\nssl_options.certfile = c\nssl_options.keyfile = k", secure, ":1 c"},
		{terms + `-rabbitmq_web_mqtt ssl_config [{port,1},{certfile,"d"},{keyfile,"k"}]`, secure, ":1 d"},
		{"", anonymous, "{guest guest}"},
		{"mqtt.allow_anonymous = false\nmqtt.default_user = u", anonymous, "{ }"},
		{"anonymous_login_user = none", anonymous, "{ guest}"},
		{"anonymous_login_user = none\nmqtt.default_user = u\nmqtt.default_pass = p", anonymous, "{u p}"},
		{"default_vhost = v", func(c *config.Config) any { return settings.Of(c).VHost }, "v"},
		{"mqtt.max_session_expiry_interval_seconds = infinity",
			func(c *config.Config) any { return settings.Of(c).MaxSessionExpiry }, "4294967295"},
		{"mqtt.exchange = " + strings.Repeat("x", 256), nil, "from 1 to 255 bytes"},
		{"mqtt.subscription_ttl = 1", nil, "mqtt.max_session_expiry_interval_seconds has replaced it"},
		{"web_stomp.allow_origins.1 = HTTPS://App.example:443/\nweb_stomp.allow_origins.2 = http://*.example:*",
			origins, "[https://app.example http://*.example:*]"},
		{"web_stomp.allow_origins.1 = app.example", nil, "is not an origin"},
		{"web_stomp.allow_origins.1 = https://app.example/page", nil, "is not an origin"},
	} {
		text, env := tt.text, []string{}
		if strings.HasPrefix(text, terms) {
			text, env = "", []string{text}
		}
		c, warnings, err := load(t, text, env...)
		switch {
		case tt.field == nil && strings.Contains(fmt.Sprint(err), tt.want):
		case tt.field == nil || err != nil || warnings != "":
			t.Errorf("%q: error %v, warnings %q; want %s", tt.text, err, warnings, tt.want)
		case fmt.Sprint(tt.field(c)) != tt.want:
			t.Errorf("%q gives %v, want %s", tt.text, tt.field(c), tt.want)
		}
	}
}

// load writes text to a file called warren.conf and loads it.
func load(t *testing.T, text string, env ...string) (*config.Config, string, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("warren.conf", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, warnings, err := config.Sources{Files: []string{"warren.conf"}, Env: env}.Load()
	var all []string
	for _, w := range warnings {
		all = append(all, w.String())
	}
	return c, strings.Join(all, "\n"), err
}
