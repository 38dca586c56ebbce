apiVersion: v2
name: warren
description: A cluster of Warren, a message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP clients
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/warrenmq/warren
keywords: [amqp, kafka, rocketmq, mqtt, jms, stomp, rabbitmq, message-broker]
