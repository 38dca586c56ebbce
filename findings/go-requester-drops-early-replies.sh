#!/usr/bin/env bash
# The Requester of rabbitmq-amqp-go-client 0.4.0 begins to expect a reply only when the broker has accepted the request. A
# classic queue delivers a durable request before that, so a quick responder's reply can come first. The client requeues such a
# reply. A direct reply cannot be requeued, and so is lost: the request times out although it was answered. With a reply queue
# all replies arrive. The peer is RabbitMQ 4.2.5.
# Needs go, python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
version=4.2.5
. "$(dirname "$0")/rabbitmq.inc"
cd "$dir"

mkdir program
cat >program/main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/Azure/go-amqp"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func main() {
	rmq.SetSlogHandler(slog.DiscardHandler)
	ctx := context.Background()
	conn := must(rmq.Dial(ctx, "amqp://guest:guest@127.0.0.1:"+os.Args[1], nil))
	must(conn.Management().DeclareQueue(ctx, &rmq.ClassicQueueSpecification{Name: "requests"}))
	must(conn.NewResponder(ctx, rmq.ResponderOptions{
		RequestQueue: "requests",
		Handler:      func(context.Context, *amqp.Message) (*amqp.Message, error) { return rmq.NewMessage(nil), nil },
	}))
	for _, direct := range []bool{false, true} {
		requester := must(conn.NewRequester(ctx,
			&rmq.RequesterOptions{RequestQueueName: "requests", DirectReplyTo: direct, RequestTimeout: 5 * time.Second}))
		result := "all of 1000 requests are answered"
		for range 1000 {
			if <-must(requester.Publish(ctx, rmq.NewMessage(nil))) == nil {
				result = "a request times out"
				break
			}
		}
		fmt.Printf("DirectReplyTo %v: %s\n", direct, result)
	}
}
GO
(cd program && go mod init finding && go get github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp@v0.4.0 && go build) 2>build ||
  { cat build; exit 1; }
timeout 120 program/finding "$port" | tee seen

diff seen - <<'SEEN'
DirectReplyTo false: all of 1000 requests are answered
DirectReplyTo true: a request times out
SEEN
