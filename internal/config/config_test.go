package config

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/needs"
)

// load writes text to a file called warren.conf and loads it.
func load(t *testing.T, text string, env ...string) (*Config, string, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("warren.conf", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, warnings, err := Sources{Files: []string{"warren.conf"}, Env: env}.Load()
	var all []string
	for _, w := range warnings {
		all = append(all, w.String())
	}
	return c, strings.Join(all, "\n"), err
}

// TestDefault checks that the defaults are RabbitMQ's for settings that RabbitMQ has. All defaults come from one table,
// so a few of each kind are sufficient.
func TestDefault(t *testing.T) {
	c := Default()
	for name, tt := range map[string]struct{ got, want any }{
		"listeners": {c.Listeners, []Listener{{"default", ":5672"}}},
		"TLS versions": {
			[]uint16{c.TLS.MinVersion, c.TLS.MaxVersion}, []uint16{tls.VersionTLS12, tls.VersionTLS13},
		},
		"ports":                 {c.Management.Port + c.Prometheus.Port + c.Health.Port, "156721569215673"},
		"heartbeat":             {c.Heartbeat, time.Minute},
		"frame_max":             {c.FrameMax, uint32(131072)},
		"channel_max":           {c.ChannelMax, uint16(2047)},
		"max_message_size":      {c.MaxMessageSize, int64(128 << 20)},
		"consumer_timeout":      {c.ConsumerTimeout, 30 * time.Minute},
		"the default user":      {c.DefaultUser + c.DefaultPass + c.DefaultVhost, "guestguest/"},
		"its tags":              {c.DefaultUserTags, []string{"administrator"}},
		"its permissions":       {c.DefaultPermissions, Permissions{".*", ".*", ".*"}},
		"loopback_users":        {c.LoopbackUsers, []string{"guest"}},
		"auth_mechanisms":       {c.Mechanisms, []string{"PLAIN", "AMQPLAIN", "ANONYMOUS"}},
		"the memory watermark":  {c.MemoryHighWatermark, 0.4},
		"the disk's free limit": {c.DiskFreeLimit, int64(50e6)},
		"the log":               {c.Log.Level.Least, slog.LevelInfo},
		"its console":           {c.Log.Console.On && c.Log.Path() == "", true},
	} {
		if !reflect.DeepEqual(tt.got, tt.want) {
			t.Errorf("%s: %v, want %v", name, tt.got, tt.want)
		}
	}
}

func TestLoad(t *testing.T) {
	const certificates = "\nssl_options.certfile = c\nssl_options.keyfile = k"
	for _, tt := range []struct {
		rule, text string
		got        func(c *Config) any
		want       any
	}{
		{"spaces and comments do not matter", "# a file\r\n\n  heartbeat=30 # seconds\r\n",
			func(c *Config) any { return c.Heartbeat }, 30 * time.Second},
		{"the last line of a key counts", "heartbeat = 1\nheartbeat = 2\n",
			func(c *Config) any { return c.Heartbeat }, 2 * time.Second},
		{"a comment ends a value, as in RabbitMQ", "default_pass = a#b\n",
			func(c *Config) any { return c.DefaultPass }, "a"},
		{"quotes keep a # in a value", "default_pass = 'a#b = c' # secret\n",
			func(c *Config) any { return c.DefaultPass }, "a#b = c"},
		{"quotes keep a value empty", "default_permissions.write = ''\n",
			func(c *Config) any { return c.DefaultPermissions.Write }, ""},
		{"quotes elsewhere are part of the value", "default_pass = it's\n",
			func(c *Config) any { return c.DefaultPass }, "it's"},
		{"a value may hold =", "default_pass = a=b\n", func(c *Config) any { return c.DefaultPass }, "a=b"},
		{"the first listener replaces the default one",
			"listeners.tcp.a = 5673\nlisteners.tcp.b = ::1:5674\n" +
				"listeners.tcp.c = [::]:5675\nlisteners.tcp.d = 127.0.0.1:0",
			func(c *Config) any { return c.Listeners },
			[]Listener{{"a", ":5673"}, {"b", "[::1]:5674"}, {"c", "[::]:5675"}, {"d", "127.0.0.1:0"}}},
		{"a listener's later line replaces its earlier", "listeners.tcp.a = 1\nlisteners.tcp.a = 2",
			func(c *Config) any { return c.Listeners }, []Listener{{"a", ":2"}}},
		{"no listener", "listeners.tcp = none", func(c *Config) any { return len(c.Listeners) }, 0},
		{"TLS listeners", "listeners.ssl.x = 5671\nssl_options.certfile = c\nssl_options.keyfile = k",
			func(c *Config) any { return c.TLSListeners }, []Listener{{"x", ":5671"}}},
		{"one TLS version", "ssl_options.versions.1 = tlsv1.3",
			func(c *Config) any { return c.TLS.MinVersion }, uint16(tls.VersionTLS13)},
		{"two TLS versions", "ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.2",
			func(c *Config) any { return []uint16{c.TLS.MinVersion, c.TLS.MaxVersion} },
			[]uint16{tls.VersionTLS12, tls.VersionTLS13}},
		{"an HTTP service's place", "management.tcp.port = 1\nmanagement.tcp.ip = ::1",
			func(c *Config) any { return c.Management.Addr() }, "[::1]:1"},
		{"a service with TLS has no port in the clear", "management.ssl.port = 1" + certificates,
			func(c *Config) any { return []string{c.Management.Addr(), c.Management.TLSAddr(), c.Prometheus.Addr()} },
			[]string{"", ":1", ":15692"}},
		{"but if it is asked for", "management.ssl.port = 1\nmanagement.tcp.ip = ::1" + certificates,
			func(c *Config) any { return []string{c.Management.Addr(), c.Management.TLSAddr()} },
			[]string{"[::1]:15672", ":1"}},
		{"also by its older name", "management.ssl.port = 1\nmanagement.listener.port = 2" + certificates,
			func(c *Config) any { return []string{c.Management.Addr(), c.Management.TLSAddr()} }, []string{":2", ":1"}},
		{"a certificate is enough for TLS", "prometheus.ssl.certfile = c\nprometheus.ssl.keyfile = k",
			func(c *Config) any { return []string{c.Prometheus.Addr(), c.Prometheus.TLSAddr()} },
			[]string{"", ":15691"}},
		{"no TLS after all", "management.ssl.port = none\nmanagement.ssl.certfile = c",
			func(c *Config) any { return []string{c.Management.Addr(), c.Management.TLSAddr()} },
			[]string{":15672", ""}},
		{"an HTTP service switched off", "warren.health.port = none",
			func(c *Config) any { return c.Health.Addr() }, ""},
		{"milliseconds", "handshake_timeout = 2500",
			func(c *Config) any { return c.HandshakeTimeout }, 2500 * time.Millisecond},
		{"a duration with a unit", "consumer_timeout = 2h",
			func(c *Config) any { return c.ConsumerTimeout }, 2 * time.Hour},
		{"no consumer timeout", "consumer_timeout = infinity",
			func(c *Config) any { return c.ConsumerTimeout }, time.Duration(0)},
		{"no frame limit", "frame_max = 0", func(c *Config) any { return c.FrameMax }, uint32(0)},
		{"no connection limit", "connection_max = infinity", func(c *Config) any { return c.ConnectionMax }, Unlimited},
		{"no connections", "connection_max = 0", func(c *Config) any { return c.ConnectionMax }, 0},
		{"sizes", "disk_free_limit.absolute = 2GB", func(c *Config) any { return c.DiskFreeLimit }, int64(2e9)},
		{"ratios", "vm_memory_high_watermark.relative = 0.6",
			func(c *Config) any { return c.MemoryHighWatermark }, 0.6},
		{"none counts wherever it stands", "listeners.tcp = none\nlisteners.tcp.a = 1",
			func(c *Config) any { return len(c.Listeners) }, 0},
		{"of several lines for a key the last has to fit", "heartbeat = x\nheartbeat = 3",
			func(c *Config) any { return c.Heartbeat }, 3 * time.Second},
		{"names with dots", `loopback_users.john\.doe = true` + "\n" + `default_users.j\.d.tags = x`,
			func(c *Config) any { return c.LoopbackUsers[1] + c.DefaultUsers[0].Name }, "john.doej.d"},
		{"guest from anywhere", "loopback_users.guest = false", func(c *Config) any { return len(c.LoopbackUsers) }, 0},
		{"everybody from anywhere", "loopback_users = none", func(c *Config) any { return len(c.LoopbackUsers) }, 0},
		{"another loopback user does not free guest", "loopback_users.a = true",
			func(c *Config) any { return c.LoopbackUsers }, []string{"a", "guest"}},
		{"tags replace the default", "default_user_tags.monitoring = true\ndefault_user_tags.a.b = true",
			func(c *Config) any { return c.DefaultUserTags }, []string{"a.b", "monitoring"}},
		{"mechanisms replace the default", "auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN",
			func(c *Config) any { return c.Mechanisms }, []string{"EXTERNAL", "PLAIN"}},
		{"the anonymous user's older key", "amqp1_0.default_user = ann\nanonymous_login_pass = x",
			func(c *Config) any { return c.Anonymous }, AnonymousLogin{"ann", "x"}},
		{"both names of a cipher suite", "ssl_options.ciphers.1 = ECDHE-RSA-AES128-GCM-SHA256\n" +
			"ssl_options.ciphers.2 = TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256\n" +
			"ssl_options.ciphers.3 = ECDHE-RSA-AES256-SHA",
			func(c *Config) any { return c.TLS.Ciphers },
			[]uint16{
				tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
				tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
				tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA,
			}},
		{"a service's certificate is that of AMQP",
			"ssl_options.certfile = c\nssl_options.keyfile = k\nmanagement.ssl.port = 1",
			func(c *Config) any { return c.Management.TLS.CertFile }, "c"},
		{"networks", "warren.proxy_protocol.trusted.1 = 10.1.2.3/8\nwarren.proxy_protocol.trusted.b = ::1",
			func(c *Config) any { return c.ProxyTrusted }, []string{"10.0.0.0/8", "::1/128"}},
		{"default users", "default_users.a.password = p\ndefault_users.a.tags = x, y\ndefault_users.b.read = ^r",
			func(c *Config) any { return c.DefaultUsers },
			[]DefaultUser{
				{Name: "a", Password: "p", Tags: []string{"x", "y"}, Permissions: Permissions{".*", ".*", ".*"}},
				{Name: "b", Permissions: Permissions{".*", ".*", "^r"}},
			}},
		{"default operator policies", "default_policies.operator.p.message_ttl = 1h\n" +
			"default_policies.operator.p.max_length_bytes = 1kB\n" +
			"default_policies.operator.p.classic_queues.ha_params = a@b, c@d",
			func(c *Config) any { return c.DefaultPolicies },
			[]DefaultPolicy{{Name: "p", QueuePattern: ".*", ApplyTo: "all", Definition: map[string]any{
				"message-ttl": int64(3600000), "max-length-bytes": int64(1000), "ha-params": []any{"a@b", "c@d"},
			}}}},
		{"default limits", "default_limits.vhosts.1.max_queues = 3",
			func(c *Config) any { return c.DefaultLimits }, []DefaultLimits{{"1", "", -1, 3, nil}}},
		{"the log's file in its directory", "log.dir = /l\nlog.file = f.log",
			func(c *Config) any { return c.Log.Path() }, "/l/f.log"},
		{"a directory is enough", "log.dir = /l", func(c *Config) any { return c.Log.Path() }, "/l/warren.log"},
		{"no file", "log.dir = /l\nlog.file = false", func(c *Config) any { return c.Log.Path() }, ""},
		{"a category's level", "log.connection.level = error",
			func(c *Config) any { return c.Log.Categories[0].Level.Least }, slog.LevelError},
		{"log levels", "log.console.level = warning",
			func(c *Config) any { return c.Log.Console.Level }, Level{slog.LevelWarn, true}},
		{"Warren's own", "warren.data_dir = /var/lib/warren",
			func(c *Config) any { return c.DataDir }, "/var/lib/warren"},
	} {
		if strings.HasPrefix(tt.text, "amqp1_0.") && !needs.AMQP10.Present() {
			continue
		}
		c, warnings, err := load(t, tt.text)
		if err != nil || warnings != "" {
			t.Errorf("%s: %q: %v, %q", tt.rule, tt.text, err, warnings)
		} else if got := tt.got(c); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %q gives %v, want %v", tt.rule, tt.text, got, tt.want)
		}
	}
}

// The expected values of $(NAME) were measured with RabbitMQ 3.13.7.
func TestSubstitution(t *testing.T) {
	env := []string{"A=aa", "NEST=n$(A)", "EMPTY=", "NUM=12", "CIRCLE=$(CIRCLE)"}
	name := func(c *Config) string { return c.ClusterName }
	pass := func(c *Config) string { return c.DefaultPass }
	for _, tt := range []struct {
		text string
		got  func(*Config) string
		want string // also of the error
	}{
		{"cluster_name = shop-$(A)-$( A )", name, "shop-aa-aa"},
		{"cluster_name = '#$(A)'", name, "#aa"},
		{"cluster_name = $(A) $(NOPE", name, "aa $(NOPE"},
		{"cluster_name = $$(A)\\$(A)", name, "$aa\\aa"},
		{"cluster_name = $(NEST)", name, "naa"},
		{"cluster_name = $(default_user)-$(heartbeat)\nheartbeat = $(NUM)\ndefault_user = $(A)", name, "aa-12"},
		{"default_pass = $(EMPTY)", pass, ""},
		{"default_pass = $(<pass)", pass, "secret"},
		{"default_pass = $(<folder/pass )", pass, "deep naa"},
		{"default_pass = $(NOPE)\ndefault_pass = x", pass, "x"},
		{"nosuch = $(NOPE)", name, ""},
		{"listeners.tcp = $(NUM)", nil, `warren.conf:1: listeners.tcp: "12" is not one of none`},
		{"default_pass = $(NOPE)", nil,
			"warren.conf:1: default_pass: $(NOPE) is neither an environment variable nor a setting of the file"},
		{"default_pass = $()", nil,
			"warren.conf:1: default_pass: $() is neither an environment variable nor a setting of the file"},
		{"\ncluster_name = $(default_user)", nil,
			"warren.conf:2: cluster_name: " +
				"$(default_user) is neither an environment variable nor a setting of the file"},
		{"cluster_name = $(CIRCLE)", nil, "warren.conf:1: cluster_name: $(CIRCLE): it leads back to itself"},
		{"cluster_name = $(default_user)\ndefault_user = $(cluster_name)", nil,
			"warren.conf:1: cluster_name: $(default_user): it leads back to itself\n" +
				"warren.conf:2: default_user: $(default_user): it leads back to itself"},
		{"default_pass = $(<none)", nil, "warren.conf:1: default_pass: open none: no such file or directory"},
	} {
		t.Run(tt.text, func(t *testing.T) {
			t.Chdir(t.TempDir())
			writeFiles(t, map[string]string{
				"warren.conf": tt.text, "pass": "secret\r\n", "folder/pass": "deep $(NEST)\n",
			})
			c, _, err := Sources{Files: []string{"warren.conf"}, Env: env}.Load()
			switch {
			case tt.got == nil:
				if err == nil || err.Error() != tt.want {
					t.Errorf("the error is %v, want %s", err, tt.want)
				}
			case err != nil:
				t.Error(err)
			case tt.got(c) != tt.want:
				t.Errorf("got %q, want %q", tt.got(c), tt.want)
			}
		})
	}
}

func writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSubstitutionIsNotShown checks that values of variables are not shown, even in settings that are not secret.
func TestSubstitutionIsNotShown(t *testing.T) {
	const secret = "opensesame"
	c, _, err := load(t, "default_pass = $(PASS)\ndefinitions.https.url = https://me:$(PASS)@host/\n", "PASS="+secret)
	if err != nil || c.DefaultPass != secret || c.Definitions.URL != "https://me:opensesame@host/" {
		t.Fatalf("got %+v, %v", c, err)
	}
	shown := map[string]string{}
	for _, v := range c.Values() {
		shown[v.Key] = v.Value
	}
	if got := shown["default_pass"] + " " + shown["definitions.https.url"]; got != "******** https://me:$(PASS)@host/" {
		t.Errorf("shown are %s", got)
	}
}

func TestInclude(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{
		"a/main.conf":   "heartbeat = 1\ninclude more/*.conf # all\nframe_max = 8192\ninclude none.conf",
		"a/more/1.conf": "heartbeat = 2\nframe_max = 4096\ninclude 3.txt",
		"a/more/2.conf": "default_pass = $(<pw)",
		"a/more/3.txt":  "channel_max = 3",
		"a/more/pw":     "p",
		"self.conf":     "include self.conf",
	})
	c, warnings, err := Sources{Files: []string{"a/main.conf"}}.Load()
	if err != nil || len(warnings) != 1 || warnings[0].String() != "a/main.conf:4: there is no file a/none.conf" {
		t.Fatal(err, warnings)
	}
	if c.Heartbeat != 2*time.Second || c.FrameMax != 8192 || c.ChannelMax != 3 || c.DefaultPass != "p" {
		t.Errorf("got %v", c.Values())
	}
	_, _, err = (Sources{Files: []string{"self.conf"}}).Load()
	if err == nil || err.Error() != "self.conf: includes itself" {
		t.Errorf("a file that includes itself: %v", err)
	}
}

func TestLoadRefuses(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"\nheartbeat = soon",
			`warren.conf:2: heartbeat: "soon" is neither a whole number of seconds nor a duration such as 90s`},
		{"heartbeat = 500ms", `warren.conf:1: heartbeat: "500ms" is not a whole number of seconds`},
		{"auth_backends.1 = ldap",
			"auth_backends: nobody could log in: add auth_backends.N = internal"},
		{"ssl_options.crl_check = peer",
			`warren.conf:1: ssl_options.crl_check: "peer" is not one of false, best_effort`},
		{"ssl_options.ciphers.1 = DHE-RSA-AES128-SHA",
			"ssl_options.ciphers: none of them is available here: DHE-RSA-AES128-SHA"},
		{"management.ssl.port = 15671",
			"management.ssl.port: needs management.ssl.certfile and management.ssl.keyfile, or those of ssl_options"},
		{"proxy_protocol = true\nwarren.proxy_protocol.trusted.1 = 10.0.0.0/8",
			"proxy_protocol: true takes the header from everybody, " +
				"which is not what warren.proxy_protocol.trusted is for: set one of them"},
		{"warren.proxy_protocol.trusted.1 = lb",
			`warren.conf:1: warren.proxy_protocol.trusted.1: ` +
				`"lb" is neither a network such as 10.0.0.0/8 nor an address`},
		{"default_users.a.read = (",
			"warren.conf:1: default_users.a.read: \"(\" is not a regular expression: missing ) at byte 1"},
		{"credential_validator.validation_backend = rabbit_credential_validator_password_regexp",
			"credential_validator.validation_backend: needs credential_validator.regexp"},
		{"heartbeat", "warren.conf:1: expected `key = value`"},
		{"[x]\nheart beat = 1", "warren.conf:1: expected `key = value`\nwarren.conf:2: expected `key = value`"},
		{"heartbeat = # none", "warren.conf:1: heartbeat has no value"},
		{"channel_max = many", `warren.conf:1: channel_max: "many" is not a whole number`},
		{"listeners.tcp.default = localhost",
			`warren.conf:1: listeners.tcp.default: "localhost" is not a port, host:port or [ipv6]:port`},
		{"listeners.tcp.default = 65536",
			`warren.conf:1: listeners.tcp.default: "65536" is not a port, host:port or [ipv6]:port`},
		{"listeners.tcp = 5672", `warren.conf:1: listeners.tcp: "5672" is not one of none`},
		{"listeners.ssl.default = 5671", "listeners.ssl.default: needs ssl_options.certfile and ssl_options.keyfile"},
		{"ssl_options.verify = verify_peer", "ssl_options.verify: verify_peer needs ssl_options.cacertfile"},
		{"auth_mechanisms.1 = ANONYMOUS\nanonymous_login_user = none",
			"auth_mechanisms: nobody could log in: add auth_mechanisms.N = PLAIN"},
		{"listeners.tcp.unix = unix:/run/amqp.sock:0",
			`warren.conf:1: listeners.tcp.unix: "unix:/run/amqp.sock:0" is not a port, host:port or [ipv6]:port`},
		{"default_pass = encrypted:kDnCy25d",
			"warren.conf:1: default_pass: it is encrypted, and there is no passphrase: " +
				"see config_entry_decoder.passphrase"},
		{"disk_free_limit.absolute = lots",
			`warren.conf:1: disk_free_limit.absolute: "lots" is not a size such as 4096, 50MB or 1GiB`},
		{"vm_memory_high_watermark.relative = NaN",
			`warren.conf:1: vm_memory_high_watermark.relative: "NaN" is not a number between 0 and 1`},
		{"log.default.level = loud",
			`warren.conf:1: log.default.level: ` +
				`"loud" is not one of debug, info, notice, warning, error, critical, none`},
		{strings.Repeat("#\n", maxFileBytes), "warren.conf: longer than 1048576 bytes"},
	} {
		c, _, err := load(t, tt.text)
		if err == nil || err.Error() != tt.want || c != nil {
			t.Errorf("%.40q: got %v, want %s", tt.text, err, tt.want)
		}
	}
	if _, _, err := (Sources{Files: []string{filepath.Join(t.TempDir(), "none")}}).Load(); err == nil {
		t.Error("a missing file is taken")
	}
}

func TestLoadWarns(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"heartbeat = 65536", "warren.conf:1: heartbeat: 65536 is not between 0 and 65535; 65535 is used"},
		{"handshake_timeout = -1",
			"warren.conf:1: handshake_timeout: -1 is not between 0 and 9223372036854; 0 is used"},
		{"frame_max = 4095", "warren.conf:1: frame_max: 4095 is not between 4096 and 4294967295; 4096 is used"},
		{"frame_max = 8GB",
			"warren.conf:1: frame_max: 8000000000 is not between 4096 and 4294967295; 4294967295 is used"},
		{"disk_free_limit.absolute = -1",
			"warren.conf:1: disk_free_limit.absolute: -1 is not between 0 and 9223372036854775807; 0 is used"},
		{"vm_memory_high_watermark.relative = 1.5",
			"warren.conf:1: vm_memory_high_watermark.relative: 1.5 is not between 0 and 1; 1 is used"},
		{"total_memory_available_override_value = all",
			`warren.conf:1: total_memory_available_override_value is ignored: ` +
				`"all" is not a size such as 4096, 50MB or 1GiB`},
		{"ssl_options.versions.1 = sslv3",
			`warren.conf:1: ssl_options.versions.1 is ignored: "sslv3" is not one of tlsv1.2, tlsv1.3`},
		{"auth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = RABBIT-CR-DEMO",
			`warren.conf:2: auth_mechanisms.2 is ignored: ` +
				`"RABBIT-CR-DEMO" is not one of PLAIN, AMQPLAIN, EXTERNAL, ANONYMOUS`},
		{"default_queue_type = mqtt",
			`warren.conf:1: default_queue_type is ignored: ` +
				`"mqtt" is not one of classic, quorum, stream, ` +
				`rabbit_classic_queue, rabbit_quorum_queue, rabbit_stream_queue`},
		{"loopback_users.guest = none",
			`warren.conf:1: loopback_users.guest is ignored: "none" is neither true nor false`},
		{"log.file.level = !=info", `warren.conf:1: log.file.level is ignored: "!=info" is not a level`},
		{"warren.transactional_messages = false",
			"warren.conf:1: warren.transactional_messages has no effect in Warren: " + noSwitch},
		{"hearbeat = 3", "warren.conf:1: unknown setting hearbeat is ignored; did you mean heartbeat?"},
		{"listener.tcp.mine = 3",
			"warren.conf:1: unknown setting listener.tcp.mine is ignored; did you mean listeners.tcp.mine?"},
		{"log.conection.level = debug",
			"warren.conf:1: unknown setting log.conection.level is ignored; did you mean log.connection.level?"},
		{"default_user.app.password = x",
			"warren.conf:1: unknown setting default_user.app.password is ignored; " +
				"did you mean default_users.app.password?"},
		{"auth_backends.1 = ldap\nauth_backends.2 = internal",
			"warren.conf:1: auth_backends.1: it is skipped, because ldap needs auth_ldap.servers.1"},
		{"mqtt.login_timeout = 1",
			"warren.conf:1: mqtt.login_timeout has no effect in Warren: handshake_timeout applies to all protocols"},
		{"cluster_partition_handling = autoheal",
			"warren.conf:1: cluster_partition_handling has no effect in Warren: " +
				"a node without a majority confirms nothing, keeps its clients and recovers by itself"},
		{"ssl_options.fail_if_no_peer_cert = true",
			"ssl_options.fail_if_no_peer_cert: has no effect without ssl_options.verify = verify_peer"},
	} {
		if _, warnings, err := load(t, tt.text); err != nil || warnings != tt.want {
			t.Errorf("%q: warns %q, %v, want %q", tt.text, warnings, err, tt.want)
		}
	}
}

// TestRabbitFile loads a typical file of RabbitMQ: every key must be known, and settings without an effect must be
// reported.
func TestRabbitFile(t *testing.T) {
	needs.AllProtocols(t)
	_, warnings, err := load(t, `
listeners.tcp.default = 5672
listeners.ssl.default = 5671
num_acceptors.tcp = 10
ssl_options.certfile = c
ssl_options.keyfile = k
ssl_options.cacertfile = a
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = false
ssl_options.versions.1 = tlsv1.2
ssl_options.honor_cipher_order = true
tcp_listen_options.backlog = 4096
tcp_listen_options.nodelay = true
tcp_listen_options.linger.on = true
heartbeat = 30
vm_memory_high_watermark.relative = 0.6
vm_memory_high_watermark_paging_ratio = 0.75
disk_free_limit.relative = 1.0
cluster_name = prod
cluster_partition_handling = pause_minority
cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s
cluster_formation.k8s.address_type = hostname
cluster_formation.node_type = disc
queue_master_locator = min-masters
queue_index_embed_msgs_below = 4kb
mirroring_sync_batch_size = 4096
collect_statistics_interval = 30000
net_ticktime = 60
log.file.level = info
log.file = rabbit.log
log.file.rotation.date = $D0
log.file.rotation.count = 7
log.connection.level = warning
log.syslog = false
default_user = admin
default_pass = x
default_user_tags.administrator = true
loopback_users = none
auth_backends.1 = rabbit_auth_backend_internal
auth_ldap.servers.1 = ldap
management.tcp.port = 15672
management.tcp.ip = 0.0.0.0
management.sample_retention_policies.global.minute = 5
prometheus.return_per_object_metrics = true
raft.wal_max_size_bytes = 64000000
mqtt.allow_anonymous = false
proxy_protocol = false
consumer_timeout = 3600000
max_message_size = 134217728
max_connections = 5000
max_channels_per_connection = 128
default_queue_type = quorum
deprecated_features.permit.transient_nonexcl_queues = true
channel_interceptor.priorities.one = 1
http_dispatch.access_log_dir = /var/log/rabbitmq
management.credential_encryption_secret = s
management.definitions.require_json_extension = false
management.http.hide_allow_header = false
log.user.level = info
`)
	if err != nil || strings.Contains(warnings, "unknown") {
		t.Errorf("%v\n%s", err, warnings)
	}
	if n := strings.Count(warnings, "has no effect in Warren"); n < 10 {
		t.Errorf("only %d settings say that they have no effect:\n%s", n, warnings)
	}
}

// TestOldListener loads the older names of the management API's port.
func TestOldListener(t *testing.T) {
	c, _, err := load(t, "management.listener.port = 15671\nmanagement.listener.ip = ::1\n"+
		"management.listener.ssl = true\nmanagement.listener.ssl_opts.certfile = c\n"+
		"management.listener.ssl_opts.keyfile = k")
	if err != nil || c.Management.Addr() != "" ||
		c.Management.TLSAddr() != "[::1]:15671" || c.Management.TLS.CertFile != "c" {
		t.Errorf("an old listener: %v, %+v", err, c)
	}
}

func TestEnvironment(t *testing.T) {
	c, warnings, err := load(t, "heartbeat = 1\nlisteners.tcp.a = 1\n", "PATH=/bin", "WARREN_HEARTBEAT=2",
		"WARREN_DEFAULT_PASS=a#b", "WARREN_LISTENERS__TCP__B=127.0.0.1:2", "WARREN_DATA_DIR=/d",
		"WARREN_CONFIG_FILE=x", "WARREN_HEARTBAET=3")
	if err != nil {
		t.Fatal(err)
	}
	if want := "WARREN_HEARTBAET: unknown setting heartbaet is ignored; did you mean heartbeat?"; warnings != want {
		t.Errorf("warns %q, want %q", warnings, want)
	}
	if c.Heartbeat != 2*time.Second || c.DefaultPass != "a#b" || c.DataDir != "/d" {
		t.Errorf("the environment does not win over the file: %+v", c)
	}
	if want := []Listener{{"a", ":1"}, {"b", "127.0.0.1:2"}}; !reflect.DeepEqual(c.Listeners, want) {
		t.Errorf("listeners are %v, want %v", c.Listeners, want)
	}
	_, _, err = load(t, "", "WARREN_HEARTBEAT=x")
	if err == nil || !strings.HasPrefix(err.Error(), "WARREN_HEARTBEAT: heartbeat: ") {
		t.Errorf("a bad variable gives %v", err)
	}
}

// RabbitMQ's own variables, and those of its Docker image.
func TestRabbitEnvironment(t *testing.T) {
	c, warnings, err := load(t, "heartbeat = 1", "RABBITMQ_NODE_PORT=7", "RABBITMQ_NODE_IP_ADDRESS=::1",
		"RABBITMQ_DEFAULT_USER=u", "RABBITMQ_LOG=debug,connection=error,queue,+color",
		"RABBITMQ_LOGS=-", "RABBITMQ_NODENAME=rabbit@x", "RABBITMQ_SERVER_ERL_ARGS=+K",
		"WARREN_DEFAULT_USER=w", "RABBITMQ_MNESIA_DIR=/m")
	if err != nil || warnings != "RABBITMQ_SERVER_ERL_ARGS: +K has no effect in Warren\n"+
		"RABBITMQ_MNESIA_DIR: has no effect in Warren: the data directory is warren.data_dir" {
		t.Fatal(err, warnings)
	}
	got := fmt.Sprint(c.Listeners, c.DefaultUser, c.Log.Level, c.Log.Categories[0].Name, c.NodeName)
	if got != "[{default [::1]:7}]w{DEBUG true}connectionrabbit@x" {
		t.Errorf("got %s", got)
	}
}

// TestSources checks that files are read in order, those of a directory by name, and that the source of each value is
// known.
func TestSources(t *testing.T) {
	t.Chdir(t.TempDir())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir("conf.d", 0o700))
	for name, text := range map[string]string{
		"a.conf":         "heartbeat = 1\ndefault_pass = x\nframe_max = 8192",
		"conf.d/20.conf": "heartbeat = 3",
		"conf.d/10.conf": "heartbeat = 2\nloopback_users = none",
		"conf.d/x.txt":   "heartbeat = 4",
	} {
		must(os.WriteFile(name, []byte(text), 0o600))
	}
	env := []string{"RABBITMQ_CONFIG_FILE=a", "WARREN_CONFIG_FILES=conf.d", "WARREN_CHANNEL_MAX=9"}
	flags := []Assignment{{Where: "--data", Key: "warren.data_dir", Value: "/d"}}
	s := Sources{Files: FilesOf(env), Env: env, Flags: flags}
	c, _, err := s.Load()
	must(err)
	got := map[string]string{}
	for _, v := range c.Values() {
		if v.Where != "" || v.Key == "default_user" || strings.HasPrefix(v.Key, "loopback") {
			got[v.Key] = v.Value + "|" + v.Where
		}
	}
	want := map[string]string{
		"heartbeat":       "3|conf.d/20.conf:1",
		"default_pass":    "********|a.conf:2",
		"frame_max":       "8192|a.conf:3",
		"channel_max":     "9|WARREN_CHANNEL_MAX",
		"warren.data_dir": "/d|--data",
		"default_user":    "guest|",
		"loopback_users":  "none|conf.d/10.conf:2",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	must(os.WriteFile("a.conf", []byte("heartbeat = 1\ndefault_pass = y\nlog.connection.level = debug"), 0o600))
	next, all, _, err := c.Reload()
	must(err)
	if next.FrameMax != 8192 || next.DefaultPass != "y" ||
		next.Log.Categories[0].Level.Least != slog.LevelDebug || next.DataDir != "/d" {
		t.Errorf("after a reload: %v", next.Values())
	}
	var changed []string
	for _, v := range all {
		changed = append(changed, fmt.Sprint(v.Key, " ", v.Value, " ", v.Live()))
	}
	const wantChanged = "frame_max 131072 false, default_pass ******** true, log.connection.level debug true"
	if got := strings.Join(changed, ", "); got != wantChanged {
		t.Errorf("changed are %s, want %s", got, wantChanged)
	}
}

func TestSchedule(t *testing.T) {
	now := time.Date(2026, 5, 13, 10, 20, 30, 0, time.UTC) // a Wednesday
	for _, tt := range []struct{ in, want string }{
		{"$D0", "2026-05-14 00:00"}, {"$D11", "2026-05-13 11:00"},
		{"$H", "2026-05-13 11:00"}, {"$H30", "2026-05-13 10:30"},
		{"$W5D16", "2026-05-15 16:00"}, {"$W3D10", "2026-05-20 10:00"},
		{"$M1D0", "2026-06-01 00:00"}, {"$M31", "2026-05-31 00:00"},
		{"$", ""}, {"D0", ""}, {"$D24", ""}, {"$H60", ""}, {"$W7D0", ""}, {"$M0D0", ""}, {"$M32", ""},
	} {
		s, err := ParseSchedule(tt.in)
		got := ""
		if err == nil {
			got = s.Next(now).Format("2006-01-02 15:04")
		}
		if got != tt.want {
			t.Errorf("%s: got %q, %v, want %q", tt.in, got, err, tt.want)
		}
	}
}

// FuzzLoad checks that Load returns settings or an error for any file, and does not panic.
func FuzzLoad(f *testing.F) {
	f.Add("heartbeat = 3\n")
	f.Add("listeners.tcp.a = [::1]:3 # x\ndefault_pass = 'a'\n")
	f.Add("default_user = $(A)$(default_pass)\ndefault_pass = $(x)")
	f.Add("disk_free_limit.absolute = 9MiB\n\x00=\xff")
	f.Fuzz(func(t *testing.T, text string) {
		l := newLoader()
		l.readFile("f", strings.NewReader(text))
		for _, a := range substitute(last(l.given), []string{"A=$(B)", "B=b"}) {
			l.assign(a)
		}
		l.check()
		l.values()
	})
}

// TestTable checks that every setting is found by its own key, and that no two settings have the same key.
func TestTable(t *testing.T) {
	l := loader{table: all()}
	for i := range l.table {
		s := &l.table[i]
		word := "x"
		if s.Words != nil {
			word = s.Words[0]
		}
		if got, _ := l.find(s.with(word)); got != s {
			t.Errorf("%s is hidden by %s", s.Key, got.Key)
		}
		if s.Doc == "" || s.Set == nil {
			t.Errorf("%s has no Doc or no Set", s.Key)
		}
	}
}

// The word infinity is stored as 0, so it is refused where 0 allows nothing. As max-length it would empty the queues.
func TestInfinityIsNoZero(t *testing.T) {
	for _, key := range []string{
		"default_policies.operator.a.max_length", "default_policies.operator.a.delivery_limit",
		"default_limits.vhosts.a.max_queues", "default_limits.vhosts.a.max_channels", "auth_ldap.connection_pool_size",
	} {
		_, _, err := Sources{Flags: []Assignment{{Where: "test", Key: key, Value: "infinity"}}}.Load()
		if err == nil || !strings.Contains(err.Error(), "is not a whole number") {
			t.Errorf("%s: %v", key, err)
		}
	}
}
