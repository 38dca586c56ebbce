package workload

import "github.com/warrenmq/warren/internal/sim/history"

// shovel: a shovel moves every message, whichever node runs it.
func shovel(e *Env) {
	e.declare("outbox", nil)
	e.declare("inbox", nil)
	var remote []string
	for _, host := range e.Hosts() {
		remote = append(remote, "amqp://guest:guest@"+host)
	}
	local := []string{"amqp://"}
	e.define("PUT", "parameters/shovel/%2F/shovel", Object{"value": Object{
		"src-uri": oneOf(local, remote), "src-queue": "outbox", "dest-uri": oneOf(local, remote), "dest-queue": "inbox",
	}})
	e.produce("outbox", e.anyProtocol("outbox"), never)
	e.promise(history.Promise{Source: "outbox", Reader: "inbox"})
	go e.Read("inbox")
}
