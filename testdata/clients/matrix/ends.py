"""One class for each protocol, which uses its client as docs/reference/message-conversion.md says.

    listen(place)           subscribes, and returns a source
    take(source)            the next message, as the client's own object
    make(letter)            such an object for a Letter
    read(message)           the Letter for such an object
    send(message, place)    sends an object, which may be a received one
    answer(request, body)   answers in the client's usual way; False if the request has no address that the client can use
"""

import asyncio
import collections
import dataclasses
import queue
import subprocess
import threading
import time

import confluent_kafka
import paho.mqtt.client as paho
import pika
import proton
import proton.utils
import rstream
import stomp
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

WAIT = 120  # seconds until a message counts as lost
TTL = 3_600_000  # milliseconds
OWN = {"colour": "red", "TAGS": "paid"}  # an application's own header, and RocketMQ's tag
Place = collections.namedtuple("Place", "kind name")


@dataclasses.dataclass
class Letter:
    """What a message means, in any protocol."""

    kind: str
    body: bytes
    reply: Place
    key: bytes = None
    type: str = "order"
    correlation: str = "c-1"
    own: dict = dataclasses.field(default_factory=OWN.copy)
    expires: bool = True
    destination: Place = None


def split(address):
    host, port = address.rsplit(":", 1)
    return host, int(port)


def text(value):
    return value.decode() if isinstance(value, bytes) else value


def octets(value):
    return value.encode() if isinstance(value, str) else value if value is None else bytes(value)


def path(place):
    return f"/exchanges/amq.topic/{place.name}" if place.kind == "topic" else f"/queues/{place.name}"


def name_or_path(place):
    return path(place) if place.kind == "topic" else place.name


def place_of(address):
    for prefix, kind in ("/exchanges/amq.topic/", "topic"), ("/topic/", "topic"), ("/queues/", "queue"), \
            ("/queue/", "queue"), ("/reply-queue/", "queue"), ("", "queue"):
        if address and address.startswith(prefix):
            return Place(kind, address.removeprefix(prefix))
    return None


def key_as_text(key):
    if key is None:
        return {}
    return {"x-kafka-key-hex": key.hex()} if b"\0" in key else {"x-kafka-key": key.decode()}


def key_from_text(headers):
    digits = headers.get("x-kafka-key-hex", "null")
    return octets(headers.get("x-kafka-key")) if digits == "null" else bytes.fromhex(digits)


def own_of(headers):
    return {name: text(headers.get(name)) for name in OWN}


def kind_of(headers):
    return "text" if text(headers.get("x-body-type")) in ("text", "utf-8") else "bytes"


def kind_headers(letter):
    return {"x-body-type": "text"} if letter.kind == "text" else {}


class End:
    only_streams = False
    lacks = ()  # fields of a Letter that its applications cannot set or see

    def __str__(self):
        return self.name


class AMQP091(End):
    name, reply_kinds = "AMQP 0-9-1", ("queue", "direct reply-to", "topic", "stream")

    def __init__(self, address):
        self.channel = pika.BlockingConnection(pika.ConnectionParameters(*split(address), heartbeat=0)).channel()
        self.channel.confirm_delivery()
        self.channel.basic_qos(prefetch_count=10_000)

    def listen(self, place):
        name, source = place.name, collections.deque()
        if place.kind == "topic":
            name = self.channel.queue_declare("", exclusive=True).method.queue
            self.channel.queue_bind(name, "amq.topic", place.name)
        elif place.kind == "direct reply-to":
            name = "amq.rabbitmq.reply-to"
        first = {"x-stream-offset": "first"} if place.kind == "stream" else None
        self.channel.basic_consume(name, lambda _c, _m, *message: source.append(message), not first, arguments=first)
        return source

    def take(self, source):
        late = time.monotonic() + WAIT
        while not source and time.monotonic() < late:
            self.channel.connection.process_data_events(1)
        return source.popleft()

    def make(self, letter):
        reply = "amq.rabbitmq.reply-to" if letter.reply.kind == "direct reply-to" else name_or_path(letter.reply)
        headers = {**letter.own, "x-kafka-key": letter.key, **kind_headers(letter)}
        return pika.BasicProperties(type=letter.type, correlation_id=letter.correlation, reply_to=reply,
                                    expiration=str(TTL), headers=headers), letter.body

    def read(self, message):
        p, body = message
        h = p.headers or {}
        return Letter(kind_of(h), body, place_of(p.reply_to), octets(h.get("x-kafka-key")), p.type,
                      p.correlation_id, own_of(h), bool(p.expiration))

    def send(self, message, place):
        self.channel.basic_publish("amq.topic", place.name, message[1], message[0])

    def answer(self, request, body):
        p, _ = request
        self.channel.basic_publish("", p.reply_to, body, pika.BasicProperties(correlation_id=p.correlation_id), True)
        return True


class AMQP10(End):
    name, reply_kinds = "AMQP 1.0", ("queue", "topic", "stream")

    def __init__(self, address):
        self.connection = proton.utils.BlockingConnection(f"amqp://guest:guest@{address}", timeout=WAIT)
        self.sender = self.connection.create_sender(None)

    def listen(self, place):
        return self.connection.create_receiver(path(place), credit=10)

    def take(self, source):
        message = source.receive()
        source.accept()
        return message

    def make(self, letter):
        return proton.Message(
            text(letter.body) if letter.kind == "text" else letter.body, inferred=True, subject=letter.type,
            correlation_id=letter.correlation, reply_to=path(letter.reply), ttl=TTL / 1000,
            properties=letter.own, annotations={proton.symbol("x-kafka-key"): letter.key})

    def read(self, m):
        kind = "text" if isinstance(m.body, str) else kind_of(m.annotations)
        return Letter(kind, octets(m.body), place_of(m.reply_to), octets(m.annotations.get("x-kafka-key")),
                      m.subject or m.annotations.get("x-basic-type"), m.correlation_id,
                      own_of(m.properties or {}), m.ttl > 0)

    def send(self, message, place):
        message.address = path(place)
        self.sender.send(message)

    def answer(self, request, body):
        self.sender.send(
            proton.Message(body, inferred=True, address=request.reply_to, correlation_id=request.correlation_id))
        return True


class Java(End):
    """Its messages stay in a Java program, which has one at a time."""

    def __init__(self, command):
        self.java = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def call(self, *words):
        print(*(":".join(w) if isinstance(w, Place) else w for w in words), sep="\t", file=self.java.stdin)
        answer = self.java.stdout.readline().rstrip("\n").split("\t")
        if answer[0] in ("", "error"):
            raise RuntimeError(f"{words}: {answer}")
        return answer


class JMS(Java):
    name, reply_kinds, lacks = "JMS", ("queue", "temporary queue", "topic", "temporary topic", "stream"), ("key",)

    def listen(self, place):
        self.call("listen", place)
        return place

    def take(self, source):
        return self.call("take", source)

    def make(self, letter):
        self.call("make", letter.kind, letter.body.hex(), letter.type, letter.correlation, letter.reply,
                  *letter.own.values(), TTL)

    def read(self, message):
        kind, body, kind_of_order, correlation, reply, *own, expires, destination = message
        reply = Place(*reply.split(":", 1)) if reply else None
        return Letter(kind, bytes.fromhex(body), reply, None, kind_of_order, correlation, dict(zip(OWN, own)),
                      expires == "true", Place(*destination.split(":", 1)))

    def send(self, _, place):
        self.call("send", place)

    def answer(self, _, body):
        return self.call("answer", body.hex()) == ["done"]


class MQTT(End):
    name, reply_kinds = "MQTT 5", ("topic",)

    def __init__(self, address):
        self.client, self.subscribed = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=paho.MQTTv5), queue.Queue()
        self.client.on_subscribe = lambda *_: self.subscribed.put(None)
        self.client.connect(*split(address))
        self.client.loop_start()

    def listen(self, place):
        source, topics = queue.Queue(), place.name.replace(".", "/").replace("*", "+")
        self.client.message_callback_add(topics, lambda _c, _u, m: source.put((m.properties, m.payload)))
        self.client.subscribe(topics, 1)
        self.subscribed.get(timeout=WAIT)
        return source

    def take(self, source):
        return source.get(timeout=WAIT)

    def make(self, letter):
        p, own = Properties(PacketTypes.PUBLISH), {**letter.own, "amqp.type": letter.type}
        if letter.reply.kind == "topic":
            p.ResponseTopic = letter.reply.name.replace(".", "/")
        else:
            own["amqp.reply_to"] = letter.reply.name
        p.UserProperty, p.CorrelationData = list((own | key_as_text(letter.key)).items()), letter.correlation.encode()
        p.PayloadFormatIndicator, p.MessageExpiryInterval = int(letter.kind == "text"), TTL // 1000
        return p, letter.body

    def read(self, message):
        p, body = vars(message[0]), message[1]
        own = dict(p.get("UserProperty", []))
        reply = Place("topic", p["ResponseTopic"].replace("/", ".")) if "ResponseTopic" in p else None
        return Letter("text" if p.get("PayloadFormatIndicator") else "bytes", body,
                      reply or place_of(own.get("amqp.reply_to")), key_from_text(own), own.get("amqp.type"),
                      text(p.get("CorrelationData")), own_of(own), "MessageExpiryInterval" in p)

    def send(self, message, place):
        self.client.publish(place.name.replace(".", "/"), message[1], 1, properties=message[0]).wait_for_publish(WAIT)

    def answer(self, request, body):
        if not hasattr(request[0], "ResponseTopic"):
            return False
        p = Properties(PacketTypes.PUBLISH)
        p.CorrelationData = request[0].CorrelationData
        self.client.publish(request[0].ResponseTopic, body, 1, properties=p)
        return True


class STOMP(End, stomp.ConnectionListener):
    name, reply_kinds = "STOMP", ("queue", "temporary queue", "topic", "stream")
    PREFIXES = {"queue": "/queue/", "temporary queue": "/temp-queue/", "topic": "/topic/", "stream": "/amq/queue/"}

    def __init__(self, address):
        self.sources, self.receipts = collections.defaultdict(queue.Queue), queue.Queue()
        self.connection = stomp.Connection12([split(address)], vhost="/", auto_decode=False, auto_content_length=False)
        self.connection.set_listener("", self)
        self.connection.connect("guest", "guest", wait=True)

    def on_message(self, frame):
        self.sources[frame.headers["subscription"]].put((frame.headers, frame.body))

    def on_receipt(self, _):
        self.receipts.put(None)

    def listen(self, place):
        destination = self.PREFIXES[place.kind] + place.name
        source = self.sources[destination]
        if place.kind != "temporary queue":
            options = {"ack": "client", "headers": {"prefetch-count": 100}} if place.kind == "stream" else {}
            self.connection.subscribe(destination, destination, receipt="r", **options)
            self.receipts.get(timeout=WAIT)
        return source

    def take(self, source):
        return source.get(timeout=WAIT)

    def make(self, letter):
        length = {} if letter.kind == "text" else {"content-length": len(letter.body)}
        return {"type": letter.type, "correlation-id": letter.correlation, **letter.own, "expiration": TTL,
                "reply-to": self.PREFIXES[letter.reply.kind] + letter.reply.name, **key_as_text(letter.key),
                **length}, letter.body

    def read(self, message):
        h, body = message
        return Letter(kind_of(h), body, place_of(h.get("reply-to")), key_from_text(h), h.get("type"),
                      h.get("correlation-id"), own_of(h), "expiration" in h)

    def send(self, message, place):
        destination = "/topic/" + place.name
        self.connection.send(destination, message[1], headers=message[0] | {"destination": destination})

    def answer(self, request, body):
        h, _ = request
        self.connection.send(h["reply-to"], body, headers={"correlation-id": h["correlation-id"], "content-length": len(body)})
        return True


class Kafka(End):
    name, reply_kinds, only_streams = "Kafka", ("stream",), True

    def __init__(self, address):
        self.options = {"bootstrap.servers": address}
        self.producer = confluent_kafka.Producer(self.options | {"linger.ms": 0})

    def listen(self, place):
        consumer = confluent_kafka.Consumer(self.options | {"group.id": place.name, "enable.auto.commit": False})
        consumer.assign([confluent_kafka.TopicPartition(place.name, 0, 0)])
        return consumer

    def take(self, source):
        record = source.poll(WAIT)
        return record.key(), record.value(), record.headers() or []

    def make(self, letter):
        return letter.key, letter.body, list({
            "amqp.type": letter.type, "amqp.correlation_id": letter.correlation, "amqp.expiration": str(TTL),
            "amqp.reply_to": name_or_path(letter.reply), **letter.own, **kind_headers(letter)}.items())

    def read(self, message):
        key, body, headers = message
        h = {name: text(value) for name, value in headers}
        return Letter(kind_of(h), body, place_of(h.get("amqp.reply_to")), key, h.get("amqp.type"),
                      h.get("amqp.correlation_id"), own_of(h), "amqp.expiration" in h)

    def send(self, message, place):
        self.producer.produce(place.name, message[1], message[0], headers=message[2])
        self.producer.flush(WAIT)

    def answer(self, request, body):
        asked = self.read(request)
        if asked.reply.name not in self.producer.list_topics(timeout=WAIT).topics:
            return False
        self.send((None, body, [("amqp.correlation_id", asked.correlation)]), asked.reply)
        return True


class RocketMQ(Java):
    name, reply_kinds, only_streams = "RocketMQ", ("request()", "stream"), True
    question = None  # the letter of the last request()

    def listen(self, place):
        if place.kind == "stream":
            self.call("listen", place.name)
        return place

    def take(self, source):
        words = self.call("take", source.name)
        p = dict(zip(words[::2], words[1::2]))
        if source.kind == "request()":  # the client has found the request by a correlation id of its own
            p["CORRELATION_ID"] = self.question.correlation
        return p

    def make(self, letter):
        p = {"amqp.type": letter.type, "amqp.expiration": TTL, **letter.own, **kind_headers(letter)}
        if letter.key:
            p["KEYS"] = text(letter.key)
        if letter.reply.kind == "request()":
            self.question = letter
        else:
            p |= {"amqp.reply_to": name_or_path(letter.reply), "amqp.correlation_id": letter.correlation}
        self.call("make", letter.body.hex(), *(word for pair in p.items() for word in pair))
        return letter

    def read(self, p):
        return Letter(kind_of(p), bytes.fromhex(p["body"]), place_of(p.get("REPLY_TO_CLIENT")), octets(p.get("KEYS")),
                      p.get("amqp.type"), p.get("CORRELATION_ID"), own_of(p), "amqp.expiration" in p)

    def send(self, message, place):
        self.call("request" if message is self.question else "send", place.name)

    def answer(self, _, body):
        self.call("answer", body.hex())
        return True


class Stream(End):
    name, reply_kinds, only_streams = "stream", ("stream",), True

    def __init__(self, address):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        host, port = split(address)
        self.producer, self.consumer = (
            kind(host, port, username="guest", password="guest") for kind in (rstream.Producer, rstream.Consumer))

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(WAIT)

    def listen(self, place):
        source = queue.Queue()
        self.run(self.consumer.subscribe(place.name, lambda m, _: source.put(m)))
        return source

    def take(self, source):
        return source.get(timeout=WAIT)

    def make(self, letter):
        return rstream.AMQPMessage(
            body=letter.body, header=rstream.Header(ttl=TTL), application_properties=letter.own,
            message_annotations={"x-kafka-key": letter.key, **kind_headers(letter)},
            properties=rstream.Properties(
                subject=letter.type, correlation_id=letter.correlation, reply_to=name_or_path(letter.reply)))

    def read(self, message):
        m = rstream.amqp_decoder(message)  # a decoded message cannot be passed on: its strings have become bytes
        notes, own = ({text(k): v for k, v in (d or {}).items()} for d in (m.message_annotations, m.application_properties))
        kind = "text" if m.value is not None else kind_of(notes)
        return Letter(kind, octets(m.body if m.value is None else m.value), place_of(text(m.properties.reply_to)),
                      octets(notes.get("x-kafka-key")), text(m.properties.subject or notes.get("x-basic-type")),
                      text(m.properties.correlation_id), own_of(own), bool(m.header and m.header.ttl))

    def send(self, message, place):
        self.run(self.producer.send_batch(place.name, [message]))

    def answer(self, request, body):
        asked = self.read(request)
        if asked.reply.kind != "queue" or not self.run(self.producer.stream_exists(asked.reply.name)):
            return False
        self.send(rstream.AMQPMessage(body=body, properties=rstream.Properties(correlation_id=asked.correlation)),
                  asked.reply)
        return True
