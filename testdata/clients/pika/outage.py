"""pika in the outage test; README.md describes the arguments and the output.

pika never reconnects by itself. So this application opens a new connection after each exception.
"""
import itertools
import os
import sys
import threading
import time

import pika

name, *addresses = sys.argv[1:]
nodes = [pika.ConnectionParameters(a.split(":")[0], int(a.split(":")[1])) for a in addresses]
numbers = itertools.count(1)


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def publish(channel):
    channel.confirm_delivery()
    for n in numbers:
        say("sent", n)
        try:
            channel.basic_publish("amq.topic", name, str(n), pika.BasicProperties(delivery_mode=2))
            say("confirmed", n)
        except pika.exceptions.NackError:
            say("failed", n, "basic.nack")
        except pika.exceptions.AMQPError as e:
            say("failed", n, type(e).__name__)
            raise
        channel.connection.sleep(0.2)


def consume(channel):
    for method, _, body in channel.consume(name):
        say("got", body.decode())
        channel.basic_ack(method.delivery_tag)


def repeat(work, order):
    while True:
        try:
            with pika.BlockingConnection(order) as connection:
                work(connection.channel())
        except pika.exceptions.AMQPError as e:
            say("told", type(e).__name__)
        time.sleep(1)


threading.Thread(target=repeat, args=(consume, nodes[1:] + nodes[:1]), daemon=True).start()
repeat(publish, nodes)
