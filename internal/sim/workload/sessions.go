package workload

import (
	"fmt"
	"net"

	"github.com/warrenmq/warren/internal/sim/history"
)

// sessions: a persistent MQTT session survives, and gets each message at least once with QoS 1, and once with QoS 2.
func sessions(e *Env) {
	if oneIn(2) {
		e.subscribe("sensors", 1)
		e.produce("sensors", e.mqtt("sensors", 0), unconfirmed)
		e.promise(history.Promise{Source: "sensors", Settles: true})
		return
	}
	e.subscribe("meters", 2)
	e.publishQoS2("meters")
	e.promise(e.exactlyOnce("meters", history.Strict))
}

// subscribe starts a persistent session for the topics below name, and returns after its SUBACK.
func (e *Env) subscribe(name string, qos uint8) {
	e.connect(name, mqttPort, func(conn net.Conn) error {
		c, err := e.openMQTT(conn, name, 0)
		if err != nil {
			return err
		}
		c.send(mqttSubscribe, uint16(1), name+"/#", qos)
		return c.expect(mqttSuback, 1)
	})
	unreleased := map[uint16]bool{}
	go e.connect(name, mqttPort, func(conn net.Conn) error {
		c, err := e.openMQTT(conn, name, 0)
		if err != nil {
			return err
		}
		if !c.resumed {
			e.Fail(fmt.Errorf("session: the MQTT session %s is gone", name))
		}
		return c.receive(unreleased, func(m history.Message) error {
			e.record(history.Delivered, name, m)
			if e.misbehaves(30) {
				return errHangUp
			}
			return nil
		})
	})
}

// publishQoS2 starts a publisher with a persistent session, which continues its exchange of packets on any node.
func (e *Env) publishQoS2(name string) {
	p := e.newProducer(name, "mqtt")
	var m history.Message
	var awaited byte // mqttPubrec or mqttPubcomp; 0 between two messages
	go e.connect(p.name, mqttPort, func(conn net.Conn) error {
		c, err := e.openMQTT(conn, p.name, 0)
		if err != nil {
			return err
		}
		return p.repeat(func() error {
			dup := mqttDup
			if awaited == 0 {
				m, awaited, dup = p.next(1)[0], mqttPubrec, 0
			}
			id := uint16(1 + m.Number%3)
			if awaited == mqttPubrec {
				c.send(mqttPublish|mqttQoS2|dup, name+"/reading", id, m.Body())
				if e.misbehaves(20) {
					return errHangUp
				}
				if err := c.expect(mqttPubrec, id); err != nil {
					return err
				}
				e.record(history.Confirmed, name, m)
				awaited = mqttPubcomp
				if e.misbehaves(20) { // the device forgets its own state, and will use the identifier again
					awaited = 0
					return errHangUp
				}
			}
			c.send(mqttPubrel, id)
			err := c.expect(mqttPubcomp, id)
			if err == nil {
				awaited = 0
			}
			return err
		})
	})
}
