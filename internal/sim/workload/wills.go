package workload

import (
	"net"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
)

// wills: the will of a connection that has had its CONNACK is published, however the connection or its node ends.
func wills(e *Env) {
	e.subscribe("wills", 1)
	e.promise(history.Promise{Source: "wills"})
	p := e.newProducer("wills", "device")
	go p.repeat(func() error {
		e.connect(p.name, mqttPort, func(conn net.Conn) error {
			m := p.next(1)[0]
			_, err := e.openMQTT(conn, m.Key(), mqttClean|mqttWillQoS1, "wills/device", string(m.Body()))
			if err == nil {
				e.record(history.Confirmed, "wills", m)
				pause(2 * time.Second)
			}
			return err
		})
		return nil
	})
}
