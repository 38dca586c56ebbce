package mqtt_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// withFullQueue returns a node that refuses the topic "full", and accepts the topic "room".
func withFullQueue(t *testing.T) *warrentest.Node {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	ch := channel(t, n)
	full := amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"}
	for name, args := range map[string]amqp.Table{"room": nil, "full": full} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err, ch.QueueBind(name, name, "amq.topic", false, nil))
	}
	return n
}

// closed requires that the broker closes the connection without an answer.
func (d *device) closed() {
	d.t.Helper()
	if r, err := d.Next(); err == nil && r.Type != mqttclient.TypeDisconnect || errors.Is(err, os.ErrDeadlineExceeded) {
		d.t.Fatalf("got %+v and %v instead of the end of the connection", r, err)
	}
}

// A client of MQTT 3 repeats a publish only in a new connection.
func TestRefusalClosesMQTT3(t *testing.T) { bubble.Run(t, testRefusalClosesMQTT3) }

func testRefusalClosesMQTT3(t *testing.T) {
	n := withFullQueue(t)
	for _, o := range []options{{ClientID: "clean"}, {ClientID: "persistent", Resume: true}} {
		for _, qos := range []uint8{1, 2} {
			o.Version = mqttclient.V311
			d := connect(t, n, o)
			refused := mqttclient.Publish{Topic: []byte("full"), QoS: qos, ID: 1}
			all := refused.AppendHead(nil, o.Version, 0)
			if qos == 1 { // its PUBACK would overtake that of the refused message
				later := mqttclient.Publish{Topic: []byte("room"), QoS: qos, ID: 2}
				all = later.AppendHead(all, o.Version, 0)
			}
			d.Write(all)
			d.closed()
		}
	}
}

// The client repeats the refused publish and all later ones. So none of these may take effect before.
func TestNothingOvertakesARefusalOfMQTT3(t *testing.T) {
	bubble.Run(t, testNothingOvertakesARefusalOfMQTT3)
}

func testNothingOvertakesARefusalOfMQTT3(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	ch := channel(t, n)
	limit := amqp.Table{"x-max-length-bytes": 3, "x-overflow": "reject-publish"}
	for i, o := range []options{{ClientID: "clean"}, {ClientID: "persistent", Resume: true}} {
		for _, qos := range []uint8{1, 2} {
			name := fmt.Sprint("q", i, qos)
			_, err := ch.QueueDeclare(name, true, false, false, false, limit)
			must(t, err, ch.QueueBind(name, name, "amq.topic", false, nil))
			o.Version = mqttclient.V311
			d := connect(t, n, o)
			var all []byte
			for id, body := range []string{"too long", "ok"} {
				p := mqttclient.Publish{Topic: []byte(name), QoS: qos, ID: uint16(id + 1)}
				all = append(p.AppendHead(all, o.Version, len(body)), body...)
			}
			d.Write(all)
			d.closed()
			publishAMQP(t, ch, name, amqp.Publishing{Body: []byte("1")})
			first, _, err := ch.Get(name, true)
			must(t, err)
			equal(t, "the first message in "+name, string(first.Body), "1")
		}
	}
}

// Paho sends a PUBREL after a refusal too, and reports the code of the PUBCOMP to its application.
func TestPubcompAfterRefusal(t *testing.T) { bubble.Run(t, testPubcompAfterRefusal) }

func testPubcompAfterRefusal(t *testing.T) {
	n := withFullQueue(t)
	send := func(d *device, topic string, id uint16) {
		must(t, d.Publish(mqttclient.Publish{Topic: []byte(topic), QoS: 2, ID: id}))
		d.expect(mqttclient.TypePubrec)
	}
	release := func(d *device, id uint16) mqttclient.Code {
		must(t, d.Ack(mqttclient.TypePubrel, id, 0))
		return d.expect(mqttclient.TypePubcomp).Code()
	}
	d := connect(t, n, persistent("d"))
	send(d, "room", 1)
	equal(t, "an accepted message", release(d, 1), mqttclient.Success)
	send(d, "room", 2)
	d = connect(t, n, persistent("d"))
	equal(t, "a repeated PUBREL", release(d, 1), mqttclient.Success)
	for topic, want := range map[string]mqttclient.Code{"full": mqttclient.PacketIDNotFound, "room": 0, "nobody": 0} {
		send(d, topic, 1)
		equal(t, topic, release(d, 1), want)
	}
	send(d, "full", 3)
	d = connect(t, n, persistent("d"))
	equal(t, "an accepted message of an earlier connection", release(d, 2), mqttclient.Success)
	equal(t, "a refused message of an earlier connection", release(d, 3), mqttclient.PacketIDNotFound)
}

// A node without a majority closes connections. It sends no CONNACK, SUBACK or PUBACK that refuses.
func TestNoMajorityIsNotFinal(t *testing.T) { bubble.Run(t, testNoMajorityIsNotFinal) }

func testNoMajorityIsNotFinal(t *testing.T) {
	b := threeNodes(t)
	n := b.Node(0)
	publisher, subscriber := connect(t, n, options{}), connect(t, n, persistent("s"))
	fresh := connect(t, n, options{ClientID: "fresh"})
	connect(t, n, options{ClientID: "watcher"}).subscribe(0, "r")
	publisher.publish(mqttclient.Publish{Topic: []byte("r"), Payload: []byte("v"), Retain: true, QoS: 1, ID: 1})
	b.Node(1).Kill()
	b.Node(2).Kill()
	wait.Until(t, "the lease ends", func() bool {
		_, q := api(t, n, "GET", queuePath("sqos1"), "")
		return q["state"] != "running"
	})
	must(t, subscriber.Subscribe(1, nil, "$share/group/t"))
	wait.Until(t, "a CONNECT gets no CONNACK", func() bool {
		c, connack, err := mqttclient.DialWith(bubble.Dialer(t), addrOf(n), options{})
		if err == nil {
			c.Close()
			equal(t, "the CONNACK before the lease ends", connack.Code(), mqttclient.Success)
		}
		return err == io.EOF
	})
	must(t, publisher.Publish(mqttclient.Publish{Topic: []byte("t"), QoS: 1, ID: 1}))
	publisher.closed()
	subscriber.closed()

	// The node has not checked the permissions of this publish, so the publish must not reach the store either.
	must(t, fresh.Publish(mqttclient.Publish{Topic: []byte("r"), Retain: true, QoS: 1, ID: 1}))
	fresh.closed()
}
