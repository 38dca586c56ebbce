"""The channel and the helpers of all examples. AMQP_URL names another broker than that of `make run`."""

import atexit
import collections
import os

import pika

conn = pika.BlockingConnection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://guest:guest@localhost:5672/")))
atexit.register(conn.close)
ch = conn.channel()
ch.confirm_delivery()
ch.basic_qos(prefetch_count=10)

Delivery = collections.namedtuple("Delivery", "tag headers body")


def declare(queue, arguments=None):
    """Creates a durable queue, in place of one that an interrupted run has left. It is deleted at the exit."""
    ch.queue_delete(queue)
    ch.queue_declare(queue, durable=True, arguments=arguments)
    atexit.register(ch.queue_delete, queue)


def publish(key, body, headers=None, exchange="", reply_to=None):
    """Sends a persistent message, by default to the queue named key, and waits for its confirm."""
    ch.basic_publish(exchange, key, body, pika.BasicProperties(headers=headers, reply_to=reply_to, delivery_mode=2))


def consume(queue, arguments=None):
    """Starts a consumer with manual acknowledgements, and returns an iterator that waits for its deliveries."""
    arrived = collections.deque()

    def on_message(_, method, properties, body):
        arrived.append(Delivery(method.delivery_tag, properties.headers, body.decode()))

    def wait():
        while not arrived:
            conn.process_data_events(time_limit=None)
        return arrived.popleft()

    ch.basic_consume(queue, on_message, arguments=arguments)
    return iter(wait, None)


def take(deliveries, n):
    """Acknowledges the next n deliveries, and returns their bodies as one line."""
    bodies = []
    for _ in range(n):
        delivery = next(deliveries)
        bodies.append(delivery.body)
        ch.basic_ack(delivery.tag)
    return ", ".join(bodies)
