"""Messages and requests between the clients of all protocols. Prints two tables in Markdown, and each fault to stderr.

Usage: client.py AMQP MQTT STOMP KAFKA ROCKETMQ STREAM API JMS_COMMAND... -- ROCKETMQ_COMMAND...
Each address is HOST:PORT.
"""

import dataclasses
import itertools
import json
import os
import sys
import urllib.request

from ends import AMQP091, AMQP10, JMS, MQTT, STOMP, Kafka, Letter, Place, RocketMQ, Stream

amqp, mqtt, stomp, kafka, rocketmq, stream, api, *commands = sys.argv[1:]
dashes = commands.index("--")
admin = AMQP091(amqp)
ENDS = [admin, AMQP10(amqp), JMS(commands[:dashes] + [amqp]), MQTT(mqtt), STOMP(stomp), Kafka(kafka),
        RocketMQ(commands[dashes + 1:] + [rocketmq]), Stream(stream)]


def declare_stream(name):
    admin.channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream"})
    return Place("stream", name)


def shovel(queue, key):
    request = urllib.request.Request(f"http://{api}/api/parameters/shovel/%2F/{queue}", method="PUT", data=json.dumps(
        {"value": {"src-uri": "amqp://", "src-queue": queue, "dest-uri": "amqp://", "dest-exchange": "amq.topic",
                   "dest-exchange-key": key}}).encode())
    request.add_header("Authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=")
    request.add_header("Content-Type", "application/json")
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()


class Inbox:
    """Where a client gets messages: a topic, and a stream for the clients that know only streams."""

    def __init__(self, end, name):
        self.end, self.topic, self.stream = end, Place("topic", f"{name}.in"), declare_stream(name)
        if end.only_streams:
            admin.channel.queue_bind(name, "amq.topic", self.topic.name)
            self.from_topic = self.from_stream = end.listen(self.stream)
            return
        self.from_topic = end.listen(Place("topic", f"{name}.*"))
        queue = Place("queue", f"{name}.subscription")
        admin.channel.queue_declare(queue.name, durable=True, arguments={"x-subscribe": name, "x-stream-offset": "first"})
        if isinstance(end, MQTT):
            shovel(queue.name, self.topic.name)
            self.from_stream = self.from_topic
        else:
            self.from_stream = end.listen(queue)

    def transfer(self, sender, message):
        """Has sender send one of its own messages here, and returns the message that arrives."""
        sender.send(message, self.stream if sender.only_streams else self.topic)
        return self.end.take(self.from_stream if sender.only_streams else self.from_topic)


INBOXES = {end: Inbox(end, f"inbox{i}") for i, end in enumerate(ENDS)}
ANSWERS = Place("topic", "answers.all")
LETTERS = [
    Letter(kind="text", body="Grüße".encode(), key=b"customer-7", reply=ANSWERS),
    # RocketMQ's client compresses a body of this size.
    Letter(kind="bytes", body=b"\x00\xff\n" * 2000, key=b"\x00\x00\x00\x07", reply=Place("queue", "answers")),
    Letter(kind="map", body=b"value", key=None, reply=ANSWERS),
]


def differences(sender, forwarder, reader):
    """Returns the names of the fields that arrive changed."""
    changed = set()
    for sent in LETTERS:
        if sent.kind == "map" and not (isinstance(sender, JMS) and isinstance(reader, JMS)):
            continue
        passed = INBOXES[forwarder].transfer(sender, sender.make(sent))
        got = reader.read(INBOXES[reader].transfer(forwarder, passed))
        if isinstance(reader, JMS) and not forwarder.only_streams:
            sent = dataclasses.replace(sent, destination=INBOXES[reader].topic)
        else:
            got.destination = None
        for field in vars(sent):
            if field not in sender.lacks + reader.lacks and getattr(got, field) != getattr(sent, field):
                print(f"{sender} to {forwarder} to {reader}: {field} {getattr(sent, field)!r:.80} has become "
                      f"{getattr(got, field)!r:.80}", file=sys.stderr)
                changed.add(field)
    return changed


def ask(requester, place, source, responder):
    question = Letter(kind="bytes", body=b"question", correlation=f"{requester}-{responder}", reply=place)
    request = INBOXES[responder].transfer(requester, requester.make(question))
    if not responder.answer(request, b"answer"):
        return "–"
    answer = requester.read(requester.take(source))
    return "yes" if (answer.body, answer.correlation) == (b"answer", question.correlation) else f"wrong: {answer}"


def print_table(corner, rows):
    print(f"| {corner} | {' | '.join(map(str, ENDS))} |\n|---|{':-:|' * len(ENDS)}")
    for name, cells in rows:
        print(f"| {name} | {' | '.join(cells)} |", flush=True)
    print()


def messages():
    for sender in ENDS:
        changed = [set().union(*(differences(sender, forwarder, r) for r in ENDS)) for forwarder in ENDS]
        yield sender, [", ".join(sorted(fields)) or "whole" for fields in changed]


def requests():
    numbers = itertools.count()
    for requester in ENDS:
        for kind in requester.reply_kinds:
            place = Place(kind, f"answers.r{next(numbers)}")
            if kind == "stream":
                place = declare_stream(place.name.replace(".", "-"))  # RocketMQ's names have no dots
            elif kind == "queue":
                admin.channel.queue_declare(place.name, durable=True)
            source = requester.listen(place)
            yield f"{requester}, {kind}", [ask(requester, place, source, responder) for responder in ENDS]


print_table("sent by ↓ passed on by →", messages())
print_table("asked by, with its reply address ↓ answered by →", requests())
sys.stdout.flush()
os._exit(0)  # the clients have threads
