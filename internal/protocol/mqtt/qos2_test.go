package mqtt_test

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// reconnect resumes a session, as soon as the node accepts it.
func reconnect(t *testing.T, n *warrentest.Node, id string) (d *device) {
	t.Helper()
	wait.Until(t, "the client is accepted", func() bool {
		c, connack, err := mqttclient.DialWith(bubble.Dialer(t), addrOf(n), persistent(id))
		d = &device{Client: c, t: t, connack: connack}
		return err == nil
	})
	t.Cleanup(func() { d.Close() })
	equal(t, "the code of the CONNACK", d.connack.Code(), mqttclient.Success)
	equal(t, "the session is present", d.connack.SessionPresent, true)
	return d
}

// eachFailure runs a test for each way to lose a connection. The test begins at first, and continues at lose().
func eachFailure(t *testing.T, test func(t *testing.T, first *warrentest.Node, lose func() *warrentest.Node)) {
	bubble.Subtest(t, "dropped", func(t *testing.T) {
		n := warrentest.Start(bubble.Host{TB: t}).Node(0)
		test(t, n, func() *warrentest.Node { n.DropConnections(); return n })
	})
	bubble.Subtest(t, "crash", func(t *testing.T) {
		n := warrentest.Start(bubble.Host{TB: t}).Node(0)
		test(t, n, func() *warrentest.Node { n.Kill(); n.Start(); return n })
	})
	bubble.Subtest(t, "failover", func(t *testing.T) {
		long.SkipIfShort(t)
		b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
		test(t, b.Node(0), func() *warrentest.Node { b.Node(0).Kill(); return b.Node(1) })
	})
}

// Each delivery continues at the step that it had reached, with its packet identifier.
func TestQoS2ToTheClientResumes(t *testing.T) {
	eachFailure(t, func(t *testing.T, n *warrentest.Node, lose func() *warrentest.Node) {
		d, p := connect(t, n, persistent("d")), connect(t, n, options{})
		d.subscribe(2, "t")
		var got [3]*mqttclient.Reply
		for i, body := range []string{"completed", "released", "sent"} {
			p.publish(message("t", body, 2))
			got[i] = d.expect(mqttclient.TypePublish)
		}
		for _, r := range got[:2] {
			must(t, d.Ack(mqttclient.TypePubrec, r.ID, 0))
			d.expect(mqttclient.TypePubrel)
		}
		must(t, d.Ack(mqttclient.TypePubcomp, got[0].ID, 0))
		d.ping()

		n = lose()
		d = reconnect(t, n, "d")
		r := d.expect(mqttclient.TypePubrel)
		if r.ID == got[0].ID { // its settlement was not safe yet
			must(t, d.Ack(mqttclient.TypePubcomp, r.ID, mqttclient.PacketIDNotFound))
			r = d.expect(mqttclient.TypePubrel)
		}
		equal(t, "the repeated PUBREL", r.ID, got[1].ID)
		must(t, d.Ack(mqttclient.TypePubcomp, r.ID, 0))
		r = d.receive()
		equal(t, "the repeated PUBLISH", fmt.Sprint(show(r), r.ID), fmt.Sprint("t=sent 2 dup", got[2].ID))
		connect(t, n, options{}).publish(message("t", "next", 2))
		d.gets("t=next 2")

		// In the end the store forgets all four.
		wait.Until(t, "no PUBREL is repeated", func() bool {
			d.ping()
			d = reconnect(t, n, "d")
			d.Write([]byte(mqttclient.Pingreq))
			for pubrels := 0; ; pubrels++ {
				r, err := d.Next()
				must(t, err)
				if r.Type == mqttclient.TypePingresp {
					if pubrels > 0 {
						connect(t, n, options{}).publish(message("t", "later", 2))
						d.gets("t=later 2")
						d.publish(retained("other", "lets the store catch up", 2))
					}
					return pubrels == 0
				}
				equal(t, "the packet", r.Type, mqttclient.TypePubrel)
				must(t, d.Ack(mqttclient.TypePubcomp, r.ID, mqttclient.PacketIDNotFound))
			}
		})
	})
}

// A client that waits for a PUBREL gets it, although the message has left the queue.
func TestQoS2IsReleasedWhenItsMessageIsGone(t *testing.T) {
	bubble.Run(t, testQoS2IsReleasedWhenItsMessageIsGone)
}

func testQoS2IsReleasedWhenItsMessageIsGone(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d, p := connect(t, n, persistent("d")), connect(t, n, options{})
	d.subscribe(2, "t")
	p.publish(message("t", "purged", 2))
	id := d.expect(mqttclient.TypePublish).ID
	d.leave()
	api(t, n, "DELETE", queuePath("dqos1")+"/contents", "")
	d = reconnect(t, n, "d")
	p.publish(message("t", "next", 1))
	equal(t, "the PUBREL", d.expect(mqttclient.TypePubrel).ID, id)
	d.gets("t=next 1")
}

func TestQoS2FromTheClientArrivesOnce(t *testing.T) {
	eachFailure(t, func(t *testing.T, n *warrentest.Node, lose func() *warrentest.Node) {
		d, p := connect(t, n, persistent("d")), connect(t, n, persistent("p"))
		d.subscribe(1, "t")
		d.leave()
		send := func(id uint16, body string, dup bool) {
			m := message("t", body, 2)
			m.ID, m.Dup = id, dup
			must(t, p.Publish(m))
			p.expect(mqttclient.TypePubrec)
		}
		send(1, "same", false)
		send(1, "same", true)
		send(2, "before the client's restart", false)

		n = lose()
		p = reconnect(t, n, "p")
		send(1, "same", true)
		must(t, p.Ack(mqttclient.TypePubrel, 1, 0))
		p.expect(mqttclient.TypePubcomp)
		send(1, "same", false)
		send(2, "after the client's restart", false)
		d = reconnect(t, n, "d")
		for _, want := range []string{"same", "before the client's restart", "same", "after the client's restart"} {
			equal(t, "the next message", string(d.receive().Payload), want)
		}
	})
}

func TestQoS1IsRepeatedInOrder(t *testing.T) {
	eachFailure(t, func(t *testing.T, n *warrentest.Node, lose func() *warrentest.Node) {
		d := connect(t, n, persistent("d"))
		d.subscribe(1, "t")
		for _, body := range []string{"1", "2"} {
			d.publish(message("t", body, 1))
			d.expect(mqttclient.TypePublish)
		}
		reconnect(t, lose(), "d").gets("t=1 1 dup", "t=2 1 dup")
	})
}

// The queue's leader fails while the client stays connected. The queue delivers again, and the client notices nothing.
func TestQoS2SurvivesTheFailoverOfItsQueue(t *testing.T) {
	bubble.Run(t, testQoS2SurvivesTheFailoverOfItsQueue)
}

func testQoS2SurvivesTheFailoverOfItsQueue(t *testing.T) {
	long.SkipIfShort(t)
	b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
	first := connect(t, b.Node(0), persistent("d"))
	first.subscribe(2, "t")
	d, p := connect(t, b.Node(1), persistent("d")), connect(t, b.Node(2), options{})
	first.ended(mqttclient.SessionTakenOver)
	p.publish(message("t", "in flight", 2))
	r := d.expect(mqttclient.TypePublish)
	_, q := api(t, b.Node(1), "GET", queuePath("dqos1"), "")
	equal(t, "the leader", q["node"], "warren0@localhost")
	b.Node(0).Kill()
	wait.Until(t, "a publish is accepted", func() bool {
		return p.publish(message("t", "next", 1)) == mqttclient.Success
	})
	equal(t, "the next message", string(d.receive().Payload), "next")
	must(t, d.Ack(mqttclient.TypePubrec, r.ID, 0))
	equal(t, "the PUBREL", d.expect(mqttclient.TypePubrel).ID, r.ID)
}

// A client may repeat a PUBLISH before it has an answer. The repetition must not acknowledge a refused message.
func TestRepetitionOfRefusedMessage(t *testing.T) { bubble.Run(t, testRepetitionOfRefusedMessage) }

func testRepetitionOfRefusedMessage(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	ch := channel(t, n)
	args := map[string]any{"x-max-length": 0, "x-overflow": "reject-publish"}
	_, err := ch.QueueDeclare("full", true, false, false, false, args)
	must(t, err, ch.QueueBind("full", "full", "amq.topic", false, nil))
	d, p := connect(t, n, persistent("d")), mqttclient.Publish{Topic: []byte("full"), QoS: 2, ID: 1}
	d.Write(p.AppendHead(p.AppendHead(nil, mqttclient.V5, 0), mqttclient.V5, 0))
	equal(t, "the answer", d.expect(mqttclient.TypePubrec).Code(), mqttclient.QuotaExceeded)
}

// The topic "heard" has a subscriber at the first PUBLISH, and the topic "unheard" has none.
func TestRepetitionIsNotRetainedAgain(t *testing.T) {
	eachFailure(t, func(t *testing.T, n *warrentest.Node, lose func() *warrentest.Node) {
		d, p := connect(t, n, persistent("d")), connect(t, n, persistent("p"))
		d.subscribe(1, "heard")
		d.leave()
		topics := []string{"heard", "unheard"}
		sendAll := func(dup bool) {
			for i, topic := range topics {
				m := retained(topic, "open", 2)
				m.ID, m.Dup = uint16(i+1), dup
				must(t, p.Publish(m))
				p.expect(mqttclient.TypePubrec)
			}
		}
		sendAll(false)

		n = lose()
		p = reconnect(t, n, "p")
		other := connect(t, n, options{})
		wait.Until(t, "the messages are replaced", func() bool {
			return !other.publish(retained("heard", "closed", 1)).Failed() &&
				!other.publish(retained("unheard", "closed", 1)).Failed()
		})
		other.subscribe(1, "unheard")
		other.gets("unheard=closed 1 retain")
		sendAll(true)
		lists(t, n, "guest", "heard=closed", "unheard=closed")
		other.publish(message("unheard", "next", 2))
		other.gets("unheard=next 1")

		for i := range topics {
			must(t, p.Ack(mqttclient.TypePubrel, uint16(i+1), 0))
			p.expect(mqttclient.TypePubcomp)
		}
		p = reconnect(t, n, "p")
		sendAll(false)
		lists(t, n, "guest", "heard=open", "unheard=open")
	})
}
