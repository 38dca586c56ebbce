package workload

import (
	"net"

	"github.com/warrenmq/warren/internal/sim/history"
)

// retained: a new subscriber gets the newest retained message of each topic.
func retained(e *Env) {
	e.produce("retained", e.mqtt("retained", mqttRetain), never)
	e.promise(history.Promise{Source: "retained", Compacted: true})
	go func() {
		e.await(Drain)
		e.connect("retained", mqttPort, func(conn net.Conn) error {
			c, err := e.openMQTT(conn, "retained", mqttClean)
			if err != nil {
				return err
			}
			c.send(mqttSubscribe, uint16(1), "retained/#", uint8(1))
			return c.receive(nil, func(m history.Message) error {
				e.record(history.Delivered, "retained", m)
				return nil
			})
		})
	}()
}
