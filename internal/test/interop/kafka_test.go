package interop

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
)

var kafkaChecks = []string{"to-amqp", "from-amqp", "group", "transactions", "share", "refusals"}

var kafkaClients = []client{
	pythonClient("confluent-kafka", kafkaChecks),
	javaClient("kafka-java", kafkaChecks, "Client.java"),
}

// runKafka runs Kafka's clients on a broker of their own.
func runKafka(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	bootstrap := freeport.Addr()
	addr := startBroker(t, "WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_KAFKA__LISTENERS__TCP__1="+bootstrap)
	for _, c := range kafkaClients {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, append(c.prepare(t), amqpURL(addr), c.name, bootstrap)...)
		})
	}
}
