package mqctl

import (
	"bufio"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/warrentest"
)

func TestMQTTVerbs(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.STOMP)
	b := warrentest.Start(t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hostOf := func(address string) string {
		u, _ := url.Parse(address)
		return u.Host
	}
	device, _, err := mqttclient.Dial(hostOf(b.MQTTURL()), mqttclient.Options{ClientID: "d", Expiry: 60})
	must(nil, err)
	defer device.Close()
	must(nil, device.Subscribe(1, nil, "a/+", "$share/g/b"))
	must(device.Next())
	browser, err := net.Dial("tcp", hostOf(b.STOMPURL()))
	must(nil, err)
	defer browser.Close()
	must(fmt.Fprint(browser, "CONNECT\naccept-version:1.2\n\n\x00"))
	must(bufio.NewReader(browser).ReadString(0))
	for _, c := range [][2]string{
		{"list_mqtt_connections client_id protocol clean_sess", "d\t{'MQTT',{5,0}}\tfalse\n"},
		{"list_mqtt_connections --verbose", "\tamq.topic\t10\t0\t0\t60\n"},
		{"list_stomp_connections auth_login protocol implicit_connect", "guest\t{'STOMP',\"1.2\"}\tfalse\n"},
		{"list_channels number", "1\n"},
		{"list_mqtt_sessions client_id connected expiry_interval messages subscriptions", "d\ttrue\t60\t0\t[a/+]\n"},
		{"list_mqtt_sessions --client-id d shared_subscriptions", "[$share/g/b]\n"},
		{"list_mqtt_share_groups name filter", "g\tb\n"},
		{"delete_mqtt_session d", ""},
		{"delete_mqtt_session d", "no MQTT session 'd' in vhost '/'\n"},
	} {
		args := append([]string{"--url=" + b.ManagementURL(), "-s"}, strings.Fields(c[0])...)
		if out, errs, _ := mqctl(t, "mqctl", nil, "", args...); !strings.HasSuffix(out+errs, c[1]) {
			t.Errorf("%s: %q %s, want %q", c[0], out, errs, c[1])
		}
	}
}
