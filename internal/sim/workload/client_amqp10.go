package workload

import (
	"cmp"
	"context"
	"net"

	amqp "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/internal/sim/history"
)

// amqp10 publishes to a queue with AMQP 1.0.
func amqp10(queue string) protocol {
	return protocol{"amqp10", amqpPort, func(conn net.Conn) (sender, error) {
		ctx := context.Background()
		c, err := amqp.NewConn(ctx, conn, &amqp.ConnOptions{SASLType: amqp.SASLTypePlain("guest", "guest")})
		if err != nil {
			return nil, err
		}
		session, err := c.NewSession(ctx, nil)
		if err != nil {
			return nil, err
		}
		link, err := session.NewSender(ctx, "/queues/"+queue, nil)
		return func(batch []history.Message, confirm func(history.Message)) error {
			var receipts []amqp.SendReceipt
			for _, m := range batch {
				message := amqp.NewMessage(m.Body())
				message.Header, message.ApplicationProperties = &amqp.MessageHeader{Durable: true},
					Object{"key": m.Key()}
				receipt, err := link.SendWithReceipt(ctx, message, nil)
				if err != nil {
					return err
				}
				receipts = append(receipts, receipt)
			}
			for i, receipt := range receipts {
				outcome, err := receipt.Wait(ctx)
				if _, accepted := outcome.(*amqp.StateAccepted); !accepted {
					return cmp.Or(err, errRefused)
				}
				confirm(batch[i])
			}
			return nil
		}, err
	}}
}
