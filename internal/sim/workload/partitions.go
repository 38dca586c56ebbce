package workload

// partitions: a queue with several leaders keeps the order of each key.
func partitions(e *Env) {
	e.declare("partitioned", Object{"x-partitions": oneOf(2, 3), "x-message-group": "key"})
	for range 2 {
		e.produce("partitioned", e.anyProtocol("partitioned"), never)
	}
	e.expectByKey("partitioned", "partitioned")
}
