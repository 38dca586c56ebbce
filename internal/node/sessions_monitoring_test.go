package node

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/sessionclient"
)

func TestMetricsOfAMQP10(t *testing.T) { bubble.Run(t, testMetricsOfAMQP10) }

func testMetricsOfAMQP10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	n, _ := begin(t, monitored(t))
	c := sessionclient.Fill(t, n.Addrs()[0].String())
	awaitMetrics(t, n, "/metrics",
		`rabbitmq_auth_attempts_succeeded_total{protocol="amqp10"} 1`,
		`rabbitmq_global_publishers{protocol="amqp10"} 1`,
		`rabbitmq_global_consumers{protocol="amqp10"} 1`,
		`rabbitmq_global_consumers{protocol="amqp091"} 0`,
		`rabbitmq_global_messages_received_total{protocol="amqp10"} 5`,
		`rabbitmq_global_messages_confirmed_total{protocol="amqp10"} 5`,
		`rabbitmq_channel_messages_published_total 5`,
		`rabbitmq_channel_messages_delivered_ack_total 3`)
	must(t, c.Close())
	awaitMetrics(t, n, "/metrics", `rabbitmq_global_consumers{protocol="amqp10"} 0`)
}
