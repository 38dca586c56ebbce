package browser

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

func TestMQTTSessions(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	long.OnlyIn(t, "pages")
	t.Parallel()
	addr := freeport.Addr()
	broker := testbroker.New(t, "mqtt.listeners.tcp.1 = "+addr+"\n")
	broker.Start()
	b := open(t, broker.URL)
	device, _, err := mqttclient.Dial(addr, mqttclient.Options{ClientID: "sensor/17", Expiry: 3600})
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	device.Subscribe(1, nil, "orders/+", "$share/workers/jobs")
	if _, err := device.Next(); err != nil {
		t.Fatal(err)
	}
	b.logIn("guest")
	b.visit("/groups")
	b.shows("workers")
	b.visit("/connections")
	b.click("sensor/17")
	b.shows("MQTT 5-0")
	b.visit("/devices")
	b.click("sensor/17")
	b.shows("orders/+")
	b.shows("$share/workers/jobs")
	b.click("Delete")
	b.fill("confirm", "sensor/17")
	b.click("Delete")
	b.shows("No MQTT client has a session.")
	b.quiet()
}
