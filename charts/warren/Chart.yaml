apiVersion: v2
name: warren
description: A cluster of Warren, an AMQP 0-9-1 message broker for RabbitMQ's clients and tools
type: application
version: 0.1.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/warrenmq/warren
keywords: [amqp, rabbitmq, message-broker]
