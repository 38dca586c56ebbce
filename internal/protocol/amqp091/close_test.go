package amqp091

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A server can be closed while the disk hangs, even if a client waits for a declaration to become durable.
func TestCloseWhileDefinitionsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, h := startWithManualLog(t, startWithoutPort)
		r := h.pipe(0)
		r.open(1)
		r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true})
		r.flush()
		<-g.waits
		defer close(g.commits)
		h.closeNow()
	})
}

// The same for a client that commits messages.
func TestCloseWhileMessagesHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storetest.New(1)
		newBuffer := func(size int) store.Buffer { return amqp.NewBuffer(size) }
		log, _, err := store.Open(disk, "messages", store.Options{NewBuffer: newBuffer})
		must(t, err)
		defer log.Close()
		h := startWithoutPort(t, func(o *options) {
			messages := logs.New(log, 1<<20)
			o.Broker = broker.New(broker.Options{Log: slog.New(slog.DiscardHandler), Messages: messages})
			_, err := o.Broker.AddVHost("/")
			must(t, err)
		})
		r := h.pipe(0)
		r.open(1)
		r.call(1, &amqp.QueueDeclare{Queue: "q", Durable: true}, &amqp.QueueDeclareOk{})
		r.call(1, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		answers, asked := make(chan struct{}), make(chan struct{}, 1000)
		defer close(answers)
		disk.Hook(func(storetest.Op) error {
			asked <- struct{}{}
			<-answers
			return nil
		})
		r.send(1, &amqp.BasicPublish{RoutingKey: "q"})
		persistent := amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}
		r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &persistent, 0))
		r.send(1, &amqp.TxCommit{})
		r.flush()
		<-asked
		h.closeNow()
	})
}

// closeNow closes the server and gives clients a second to go.
func (h *host) closeNow() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	h.closed.Do(func() { h.transport.Close(ctx) })
}
