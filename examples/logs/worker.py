"""Handles the log messages that rsyslog writes. A message that fails is retried, and ends as a dead letter."""

import json
import sys

import pika


def handle(host, record):
    """Stands for real work, such as opening a ticket. It fails for each text with the word poison."""
    if "poison" in record["text"]:
        raise ValueError("cannot handle this text")
    print(f"{host} {record['program']} {record['severity']}: {record['text'].strip()}", flush=True)


url = sys.argv[1] if len(sys.argv) > 1 else "amqp://guest:guest@localhost:5672/%2F"
ch = pika.BlockingConnection(pika.URLParameters(url)).channel()

# A stream is a topic with one partition.
ch.queue_declare("logs", durable=True, arguments={"x-queue-type": "stream", "x-max-age": "7D"})
ch.queue_declare("logs.failed", durable=True)
ch.queue_declare("logs.work", durable=True, arguments={
    "x-subscribe": "logs", "x-stream-offset": "first",
    "x-delayed-retry-min": 1000, "x-delayed-retry-multiplier": 2, "x-delivery-limit": 2,  # again after 1 s and 2 s
    "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "logs.failed",
})
print("waiting for messages", flush=True)

ch.basic_qos(prefetch_count=100)
for method, properties, body in ch.consume("logs.work"):
    try:
        handle(method.routing_key, json.loads(body))
    except Exception as error:
        offset, attempt = properties.headers["x-stream-offset"], properties.headers.get("x-delivery-count", 0) + 1
        print(f"offset {offset}, attempt {attempt}: {error}", flush=True)
        ch.basic_reject(method.delivery_tag, requeue=True)
    else:
        ch.basic_ack(method.delivery_tag)
