package warrentest_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/warrentest"
)

// get decodes a response of the management API.
func get(t *testing.T, url string, into any) {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Get(url)
	must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", url, response.Status)
	}
	must(t, json.NewDecoder(response.Body).Decode(into))
}

func hostOf(t testing.TB, address string) string {
	t.Helper()
	u, err := url.Parse(address)
	must(t, err)
	return u.Host
}

func TestURLs(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	connect(t, b.URL()).declare(t, "orders", "classic")
	var queues []struct{ Name, Node string }
	get(t, b.ManagementURL()+"/api/queues", &queues)
	if len(queues) != 1 || queues[0].Name != "orders" || queues[0].Node != "warren0@localhost" {
		t.Errorf("the management API lists %v", queues)
	}
	streamclient.Fill(t, hostOf(t, b.StreamURL()))
}

// The settings of a real node work: its ports and its folder are replaced, and the URLs follow the other settings.
func TestSettings(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t,
		warrentest.Settings("default_user = ann\ndefault_pass = p@ss/word\ndefault_vhost = a/b"),
		warrentest.Settings("management.path_prefix = /broker\nchannel_max = 7"),
		warrentest.Settings("listeners.tcp.default = 192.0.2.1:5672\nwarren.data_dir = /dev/null/data"))
	if c := connect(t, b.URL()).conn.Config; c.ChannelMax != 7 || c.Vhost != "a/b" {
		t.Errorf("the connection has %d channels in %s", c.ChannelMax, c.Vhost)
	}
	var user struct{ Name string }
	get(t, b.ManagementURL()+"/api/whoami", &user)
	if user.Name != "ann" {
		t.Errorf("the user is %s", user.Name)
	}
}

// Definitions are added to the default user, and a restart does not undo what the test has changed.
func TestDefinitions(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t, warrentest.Definitions("testdata/orders.json"))
	c := connect(t, b.URL())
	must(t, c.Publish("shop", "order.new", false, false, amqp.Publishing{Body: []byte("routed")}))
	c.expect(t, "orders", "routed")
	_, err := c.QueueDelete("orders", false, false, false)
	must(t, err)
	b.Restart()
	if _, err := connect(t, b.URL()).inspect("orders"); err == nil {
		t.Error("the restart has brought the deleted queue back")
	}
}

func TestBadInput(t *testing.T) {
	t.Parallel()
	orders := warrentest.Definitions("testdata/orders.json")
	for _, tt := range []struct {
		options []warrentest.Option
		node    int
		want    string
	}{
		{[]warrentest.Option{warrentest.Settings("\nframe_max = small")}, 0, "settings.conf:2: frame_max: "},
		{[]warrentest.Option{warrentest.Settings("hearbeat = 5")}, 0, "did you mean heartbeat?"},
		{[]warrentest.Option{warrentest.Settings("cluster_formation.dns.hostname = prod"), warrentest.Nodes(3)}, 0,
			"cannot use cluster_formation.dns.hostname: remove it"},
		{[]warrentest.Option{warrentest.Settings("quite.unknown = 5")}, 0, "unknown setting quite.unknown"},
		{[]warrentest.Option{warrentest.Definitions("none.json")}, 0, "none.json: no such file"},
		{[]warrentest.Option{warrentest.Definitions("main_test.go")}, 0, "import definitions from "},
		{[]warrentest.Option{orders, orders}, 0, "put the files into one folder"},
		{[]warrentest.Option{warrentest.Nodes(0)}, 0, "choose 1, 3 or 5"},
		{nil, 1, "there is no node 1: the last node is 0"},
	} {
		got := failureOf(func(r *recorder) { warrentest.Start(r, tt.options...).Node(tt.node) })
		if !strings.Contains(got, tt.want) || strings.Contains(got, "\n") {
			t.Errorf("the test fails with %q, want one line with %q", got, tt.want)
		}
	}
}

func TestRestart(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	url := b.URL()
	c := connect(t, url)
	large := strings.Repeat("larger than a file of the message log ", 20_000)
	c.declare(t, "orders", "classic")
	c.publish(t, "orders", "small")
	c.publish(t, "orders", large)
	b.Restart()
	if e := <-c.closed; e == nil || !e.Server || e.Code != amqp.ConnectionForced {
		t.Errorf("the connection ended with %v", e)
	}
	c = connect(t, url)
	c.expect(t, "orders", "small")
	c.expect(t, "orders", large)
}

func TestDropConnections(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	stream, err := streamclient.Dial(t, hostOf(t, b.StreamURL()))
	must(t, err)
	defer stream.Close()
	_, err = connect(t, b.URL()).QueueDeclare("transient", false, false, false, false, nil)
	must(t, err)
	for range 10 {
		c := connect(t, b.URL())
		_, err := c.QueueDeclare("mine", false, false, true, false, nil) // refused while the last owner exists
		must(t, err)
		b.DropConnections()
		c.expectLostSocket(t)
	}
	if _, err := connect(t, b.URL()).inspect("transient"); err != nil {
		t.Errorf("the node has not stayed up: %v", err)
	}
	var streams []any
	get(t, b.ManagementURL()+"/api/stream/connections", &streams)
	if len(streams) > 0 {
		t.Errorf("stream connections are left: %v", streams)
	}
}

func TestBlock(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	publisher, consumer := connect(t, b.URL()), connect(t, b.URL())
	blocked := publisher.conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	publisher.declare(t, "orders", "classic")
	publisher.publish(t, "orders", "before")

	b.Block()
	confirm, err := publisher.send("orders", "during")
	must(t, err)
	if got := <-blocked; !got.Active || got.Reason != "low on memory" {
		t.Errorf("the publisher was told %+v", got)
	}
	consumer.expect(t, "orders", "before")
	if m, ok, err := consumer.Get("orders", true); ok || err != nil || confirm.Acked() {
		t.Errorf("the publish has passed the alarm: %q, %v", m.Body, err)
	}

	b.Unblock()
	if got := <-blocked; got.Active || !confirm.Wait() {
		t.Errorf("the publisher was told %+v, and its confirm is %v", got, confirm.Acked())
	}
	consumer.expect(t, "orders", "during")
}

// Two brokers with the settings of a real node run side by side, and only this machine can reach them.
func TestAllListenersAreOnLoopback(t *testing.T) {
	settings := "ssl_options.certfile = ../testdata/tls/server_cert.pem\n" +
		"ssl_options.keyfile = ../testdata/tls/server_key.pem\nmanagement.ssl.port = 0\n"
	for _, p := range config.PortSets() {
		settings += p.Prefix + "listeners.ssl.default = 0\n"
	}
	for _, p := range config.WebProtocols() {
		settings += p.Prefix + ".ssl.port = 0\n"
	}
	for _, key := range plainPorts() {
		_, port, _ := net.SplitHostPort(freeport.Addr())
		settings += key + " = " + port + "\n"
	}
	for range 2 {
		var overview struct {
			Listeners []struct {
				Protocol string
				IP       string `json:"ip_address"`
			}
		}
		get(t, warrentest.Start(t, warrentest.Settings(settings)).ManagementURL()+"/api/overview", &overview)
		if len(overview.Listeners) < 2*len(plainPorts()) {
			t.Errorf("there are only the listeners %v", overview.Listeners)
		}
		for _, l := range overview.Listeners {
			if l.IP != "127.0.0.1" {
				t.Errorf("%s listens at %s", l.Protocol, l.IP)
			}
		}
	}
}

func TestRocketMQAddr(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	b := warrentest.Start(t)
	_, port, _ := net.SplitHostPort(b.RocketMQAddr())
	var overview struct {
		Listeners []struct {
			Protocol string
			Port     int
		}
	}
	get(t, b.ManagementURL()+"/api/overview", &overview)
	if got := fmt.Sprint(overview.Listeners); !strings.Contains(got, "{rocketmq "+port+"}") {
		t.Errorf("the address is %s, and the listeners are %s", b.RocketMQAddr(), got)
	}
}

// plainPorts returns a setting for each protocol's ports without TLS.
func plainPorts() (keys []string) {
	for _, p := range config.PortSets() {
		keys = append(keys, p.Prefix+"listeners.tcp.default")
	}
	for _, p := range config.WebProtocols() {
		keys = append(keys, p.Prefix+".tcp.port")
	}
	return keys
}
