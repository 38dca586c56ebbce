package badinput

import (
	"strings"
	"testing"
)

func TestSecurityCheckFindsAnonymousLogins(t *testing.T) {
	b := start(t, "anonymous_login_user = devices\nanonymous_login_pass = secret\nstomp.default_user = none")
	findings := func() string { return b.api("GET", "warren/security?columns=severity,finding", "") }
	if got := findings(); strings.Contains(got, "without credentials") {
		t.Errorf("a user who does not exist admits nobody: %s", got)
	}
	b.api("PUT", "users/devices", `{"password": "secret", "tags": ""}`)
	got := findings()
	for protocol, want := range map[string]bool{
		"AMQP 1.0": true, "MQTT": true, "Kafka": true, "RocketMQ": true, "STOMP": false,
	} {
		if strings.Contains(got, `"warning","finding":"`+protocol+
			" admits clients without credentials from anywhere, as user 'devices'") != want {
			t.Errorf("%s: %s", protocol, got)
		}
	}
}
