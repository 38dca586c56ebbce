package everyday

import (
	"fmt"
	"sync/atomic"

	mqtt "github.com/warrenmq/warren/internal/test/mqttclient"
)

const (
	fleetSize     = 500  // connected devices
	retainedCount = 5000 // messages
	visitorCount  = 1000 // client ids
)

// The clients speak MQTT 3.1.1.
var mqttLoads = []Load{
	broadcast("qos0", 0, false, 0.9, 1.25), broadcast("qos1", 1, false, 1, 1.25),
	broadcast("persistent", 1, true, 1.1, 2.5),
	telemetry("qos0", mqtt.Publish{}, 1, 3), telemetry("qos1", mqtt.Publish{QoS: 1}, 1.1, 4.5),
	telemetry("qos2", mqtt.Publish{QoS: 2}, 1.75, 5), telemetry("retained", mqtt.Publish{QoS: 1, Retain: true}, 2, 4.5),
	{
		Protocol: MQTT, Name: "retained-read", Goals: [2]float64{0.8, 1.2}, yield: retainedCount,
		About: "one of 5,000 retained messages, for a new subscriber with a wildcard",
		setup: retainedReads,
	},
	visits("clean", false, 1.5, 5), visits("persistent", true, 2, 5),
}

func broadcast(name string, qos uint8, persistent bool, goal, clusterGoal float64) Load {
	return Load{
		Protocol: MQTT, Name: "broadcast-" + name, Goals: [2]float64{goal, clusterGoal}, rate: 20, yield: fleetSize,
		About: "a delivery of 100 B, 20 messages a second to 500 subscribers",
		setup: func(r *run) func(int, int) {
			for i := range fleetSize {
				r.stay(r.connect(i, fmt.Sprint("screen-", i), persistent).subscribe("news", qos))
			}
			d := r.stay(r.connect(0, "editor", false))
			return func(_, i int) { d.publish("news", mqtt.Publish{QoS: qos, Payload: payload(i, 100)}) }
		},
	}
}

func telemetry(name string, like mqtt.Publish, goal, clusterGoal float64) Load {
	return Load{
		Protocol: MQTT, Name: "telemetry-" + name, Goals: [2]float64{goal, clusterGoal}, rate: 2000,
		About: "a reading of 100 B, 2,000 a second from 500 devices to one persistent session",
		setup: func(r *run) func(int, int) {
			r.stay(r.connect(0, "collector", true).subscribe("readings/#", like.QoS))
			var sensors [fleetSize]*device
			for i := range sensors {
				sensors[i] = r.stay(r.connect(i, fmt.Sprint("sensor-", i), false))
			}
			return func(_, i int) {
				m := like
				m.Payload = payload(i, 100)
				sensors[i%fleetSize].publish(fmt.Sprint("readings/", i%fleetSize), m)
			}
		},
	}
}

func retainedReads(r *run) func(int, int) {
	d := r.connect(0, "installer", false)
	for i := range retainedCount {
		d.publish(fmt.Sprintf("devices/%d/settings", i), mqtt.Publish{QoS: 1, Retain: true, Payload: payload(i, 300)})
		d.await(mqtt.TypePuback)
	}
	d.leave()
	return func(_, i int) {
		d := r.connect(i, fmt.Sprint("dashboard-", i), false).subscribe("devices/+/settings", 0)
		defer d.leave()
		for range retainedCount {
			d.await(mqtt.TypePublish)
			r.arrive()
		}
	}
}

func visits(name string, persistent bool, goal, clusterGoal float64) Load {
	const callers = 8
	return Load{
		Protocol: MQTT, Name: "visit-" + name, Goals: [2]float64{goal, clusterGoal}, callers: callers,
		About: "a device connects, subscribes, publishes with QoS 1 and leaves; 8 at a time",
		setup: func(r *run) func(int, int) {
			visit := func(n int) {
				d := r.connect(n, fmt.Sprint("visitor-", n), persistent).subscribe(fmt.Sprint("commands/", n), 1)
				defer d.leave()
				d.publish(fmt.Sprint("states/", n), mqtt.Publish{QoS: 1, Payload: payload(n, 100)})
				d.await(mqtt.TypePuback)
			}
			for n := 0; persistent && n < visitorCount; n++ { // the first visit creates the session
				visit(n)
			}
			var made [callers]int // so that no two callers have the same client id
			return func(caller, _ int) {
				visit((caller + callers*made[caller]) % visitorCount)
				made[caller]++
				r.arrive()
			}
		},
	}
}

// A device is a connected client.
type device struct {
	*mqtt.Client
	published atomic.Uint32
}

func (r *run) connect(i int, id string, persistent bool) *device {
	c, connack, err := mqtt.Dial(r.node(i),
		mqtt.Options{Version: mqtt.V311, ClientID: id, Resume: persistent, User: "guest", Password: "guest"})
	check(err)
	if connack.Code() != mqtt.Success {
		check(fmt.Errorf("CONNACK %d", connack.Code()))
	}
	return &device{Client: c}
}

func (d *device) subscribe(filter string, qos uint8) *device {
	check(d.Subscribe(mqtt.SubscriptionOptions(qos), nil, filter))
	d.await(mqtt.TypeSuback)
	return d
}

func (d *device) publish(topic string, m mqtt.Publish) {
	m.Topic, m.ID = []byte(topic), uint16(d.published.Add(1)%0xffff+1)
	check(d.Publish(m))
}

// await reads a packet, which must have a type.
func (d *device) await(t mqtt.Type) {
	if got := must(d.Next()); got.Type != t || got.Code().Failed() {
		check(fmt.Errorf("%s with the code %d in place of %s", got.Type, got.Code(), t))
	}
}

func (d *device) leave() {
	d.Write(mqtt.Packet(mqtt.TypeDisconnect, nil))
	d.Close()
}

// stay keeps d connected until the end of the run. d counts its deliveries, and answers all packets.
func (r *run) stay(d *device) *device {
	r.atEnd(d.leave)
	answers := map[mqtt.Type]mqtt.Type{mqtt.TypePubrec: mqtt.TypePubrel, mqtt.TypePubrel: mqtt.TypePubcomp}
	go func() { // ends with the connection
		for {
			p, err := d.Next()
			if err != nil {
				return // if that is too early, operations are missing
			}
			answer := answers[p.Type]
			if p.Type == mqtt.TypePublish {
				answer = [...]mqtt.Type{0, mqtt.TypePuback, mqtt.TypePubrec}[p.QoS]
				r.arrive()
			}
			if answer != 0 {
				d.Ack(answer, p.ID, mqtt.Success)
			}
		}
	}()
	return d
}
