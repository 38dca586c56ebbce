package mqtt_test

import (
	"io"
	"net"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/warrentest"
)

// unlogged keeps a broker's log out of a fuzz test, which forbids it.
type unlogged struct{ *testing.F }

func (unlogged) Logf(string, ...any) {}

// Whatever a client sends, the broker does not panic, answers with valid packets, and ends the connection when the
// client does.
func FuzzConnection(f *testing.F) {
	filter := func(t mqttclient.Type, text, options string) []byte {
		return mqttclient.Packet(t, append(mqttclient.AppendString([]byte{0, 1, 0}, text), options...))
	}
	publish := func(topic string, qos uint8, properties ...[]byte) []byte {
		p := mqttclient.Publish{Topic: []byte(topic), ID: 1, QoS: qos, Retain: true}
		p.Properties = slices.Concat(properties...)
		return append(p.AppendHead(nil, mqttclient.V5, 1), 'x')
	}
	ack := func(t mqttclient.Type, id uint16) []byte { return mqttclient.Ack(mqttclient.V5, t, id, 0) }
	for _, packets := range [][][]byte{
		{filter(mqttclient.TypeSubscribe, "a/#", "\x02"), publish("a/b.c", 2), ack(mqttclient.TypePubrel, 1),
			ack(mqttclient.TypePubrec, 1<<15), ack(mqttclient.TypePubcomp, 1<<15),
			filter(mqttclient.TypeUnsubscribe, "a/#", "")},
		{publish("a", 1, number(mqttclient.TopicAlias, 1), mqttclient.AppendUserProperty(nil, "x-delay", "5")),
			filter(mqttclient.TypeSubscribe, "+", "\x0c"), publish("", 0, number(mqttclient.TopicAlias, 1))},
		{filter(mqttclient.TypeSubscribe, "$share/g/a", "\x01"), publish("a", 1, number(mqttclient.MessageExpiry, 9)),
			[]byte(mqttclient.Pingreq), mqttclient.Disconnect(4, number(mqttclient.SessionExpiry, 0))},
	} {
		f.Add(slices.Concat(packets...), false)
		f.Add(slices.Concat(packets...), true)
	}
	n := warrentest.Start(unlogged{f}).Node(0)
	f.Fuzz(func(t *testing.T, packets []byte, lasts bool) {
		o := options{ClientID: "fuzz", Properties: number(mqttclient.TopicAliasMaximum, 2)}
		if lasts {
			o.Expiry = 60
		}
		d := connect(t, n, o)
		d.Write(packets) // an error means that the broker has disconnected
		d.CloseWrite()
		var err error
		for err == nil {
			_, err = d.Next()
		}
		if e, ok := err.(net.Error); ok && e.Timeout() || !ok && err != io.EOF && err != io.ErrUnexpectedEOF {
			t.Error(err)
		}
	})
}
