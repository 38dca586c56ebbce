"""librdkafka in the outage test; README.md describes the arguments and the output."""
import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

name, *addresses = sys.argv[1:]
settings = {"bootstrap.servers": ",".join(addresses)}


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def consume():
    consumer = Consumer({**settings, "group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([name])
    while True:
        record = consumer.poll()
        say(*(("told", record.error().name()) if record.error() else ("got", record.value().decode())))


def on_delivery(error, record):
    n = record.value().decode()
    say(*(("failed", n, error.name()) if error else ("confirmed", n)))


threading.Thread(target=consume, daemon=True).start()
producer = Producer(settings)
for n in itertools.count(1):
    say("sent", n)
    producer.produce(name, str(n), on_delivery=on_delivery)
    time.sleep(0.2)
    producer.poll(0)
