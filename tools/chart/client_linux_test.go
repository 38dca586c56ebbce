package chart_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// url returns the address of the clients' service, with the first user.
func (r *release) url(scheme string) string {
	ip := r.run("kubectl get service " + name + " -o jsonpath='{.spec.clusterIP}'")
	return fmt.Sprintf("%s://admin:%s@%s/", scheme, r.password, ip)
}

// connect connects from a machine, and so through kube-proxy. It declares the quorum queue orders.
func (r *release) connect(url string) (*amqp.Connection, *amqp.Channel, error) {
	conn, err := amqp.DialConfig(url, amqp.Config{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		Dial: func(network, addr string) (net.Conn, error) {
			return r.machines[0].Dial(context.Background(), network, addr)
		},
	})
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare("orders", true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
		err = errors.Join(err, ch.Confirm(false))
	}
	if err != nil {
		conn.Close()
	}
	return conn, ch, err
}

// publishDuring publishes up to 50 messages a second from before do until after it, and returns the confirmed bodies.
func (r *release) publishDuring(do func()) map[string]bool {
	var (
		url   = r.url("amqp")
		count atomic.Int64
		// These three belong to the publisher until it has ended.
		confirmed = map[string]bool{}
		last      time.Time
		pause     time.Duration
		publisher sync.WaitGroup
	)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	tick := time.Tick(20 * time.Millisecond)
	publisher.Go(func() { // ends with ctx
		for ; ctx.Err() == nil; <-tick {
			conn, ch, err := r.connect(url)
			if err != nil {
				continue
			}
			for ; err == nil && ctx.Err() == nil; <-tick {
				body := rand.Text()
				var confirm *amqp.DeferredConfirmation
				confirm, err = ch.PublishWithDeferredConfirm("", "orders", true, false,
					amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
				if err == nil && confirm.Wait() {
					if count.Add(1) > 1 {
						pause = max(pause, time.Since(last))
					}
					confirmed[body], last = true, time.Now()
				}
			}
			conn.Close()
		}
	})
	awaitConfirms := func() {
		before := count.Load()
		wait.Until(r.t, "confirms", func() bool { return count.Load() >= before+20 })
	}
	awaitConfirms()
	do()
	awaitConfirms()
	stop()
	publisher.Wait()
	r.t.Logf("%d messages are confirmed; the longest pause is %v", len(confirmed), pause.Round(10*time.Millisecond))
	return confirmed
}

// findMessages takes messages from the queue until it has found all these bodies.
func (r *release) findMessages(scheme string, missing map[string]bool) {
	url := r.url(scheme)
	r.until("all confirmed messages", func() error {
		conn, ch, err := r.connect(url)
		if err != nil {
			return err
		}
		defer conn.Close()
		for len(missing) > 0 {
			message, ok, err := ch.Get("orders", true)
			if !ok {
				return fmt.Errorf("%d messages are missing: %v", len(missing), err)
			}
			delete(missing, string(message.Body))
		}
		return nil
	})
}
