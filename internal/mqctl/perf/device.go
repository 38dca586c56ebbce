package perf

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// deviceHeartbeat is the heartbeat timeout of devices. A device sends two heartbeats within that time.
const deviceHeartbeat = 60 * time.Second

// openDevice connects device i. A device is a client that declares an exclusive queue, binds the queue to amq.topic,
// and consumes from it. A device waits for each reply.
func openDevice(ctx context.Context, e Endpoint, i int) (*conn, error) {
	e.heartbeat = deviceHeartbeat
	c, err := dialChannel(ctx, e, i)
	if err != nil {
		return nil, err
	}
	queue := fmt.Sprint("perf-device-", i)
	_, err = call[*amqp.QueueDeclareOk](c, 1, &amqp.QueueDeclare{Queue: queue, Exclusive: true})
	if err == nil {
		bind := &amqp.QueueBind{Queue: queue, Exchange: "amq.topic", RoutingKey: queue + ".#"}
		_, err = call[*amqp.QueueBindOk](c, 1, bind)
	}
	if err == nil {
		_, err = call[*amqp.BasicConsumeOk](c, 1, &amqp.BasicConsume{Queue: queue})
	}
	if err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

// Devices connects n clients, each with an exclusive queue, a binding and a consumer. Devices calls measure while the
// clients send only heartbeats, and then drops their connections.
func Devices(ctx context.Context, e Endpoint, n int, measure func() error) error {
	open := func(i int) (*conn, error) { return openDevice(ctx, e, i) }
	return withConnections(n, open, func(all []*conn) error {
		beating, stop := context.WithCancel(ctx)
		failed := make(chan error, 1)
		go func() { failed <- sendHeartbeats(beating, all) }() // ends with stop
		err := measure()
		stop()
		return errors.Join(err, <-failed)
	})
}

// sendHeartbeats sends the heartbeats of the connections, evenly spaced, until ctx ends or a write fails.
func sendHeartbeats(ctx context.Context, all []*conn) error {
	frame := amqp.AppendFrame(nil, amqp.FrameHeartbeat, 0, nil)
	p := pace{gap: float64(deviceHeartbeat/2) / float64(len(all)), start: now()}
	for i := 0; ctx.Err() == nil; i++ {
		if _, err := all[i%len(all)].nc.Write(frame); err != nil {
			return fmt.Errorf("heartbeat: %w", err)
		}
		sleep(ctx, time.Duration(p.dueAt(int64(i+1))-now()))
	}
	return nil
}

// ChurnDevices is Churn with the clients of Devices, so an exclusive queue comes and goes with each connection.
func ChurnDevices(
	ctx context.Context, e Endpoint, atSameTime int, warmup, d time.Duration, pids []int,
) (ChurnResult, error) {
	var devices atomic.Int64
	visit := func(ctx context.Context, _ int) error {
		c, err := openDevice(ctx, e, int(devices.Add(1)))
		if err != nil {
			return err
		}
		return c.close()
	}
	return churn(ctx, visit, atSameTime, warmup, d, pids)
}
