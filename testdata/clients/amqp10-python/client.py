"""RabbitMQ's Python client of AMQP 1.0. Usage: client.py URL PREFIX"""
import signal
import sys
import traceback
from contextlib import closing

from rabbitmq_amqp_python_client import (
    AddressHelper, AMQPMessagingHandler, AmqpMessageRejectedException, ClassicQueueSpecification, ConsumerOptions,
    ConsumerSettleStrategy, Environment, ExchangeSpecification, ExchangeToQueueBindingSpecification, ExchangeType,
    Message, MessageProperties, OffsetSpecification, OutcomeState, QuorumQueueSpecification, StreamConsumerOptions,
    StreamFilterOptions, StreamSpecification, ValidationCodeException, symbol,
)
from rabbitmq_amqp_python_client.qpid.proton import ConnectionException
from rabbitmq_amqp_python_client.qpid.proton.utils import SendException

WAIT = 120  # seconds until a check counts as stuck
URL, PREFIX = sys.argv[1].removesuffix("%2f"), sys.argv[2]
address = AddressHelper.queue_address


def expect(got, want, what):
    if got != want:
        raise AssertionError(f"{what}: got {got!r}, want {want!r}")


def fails(kind, f, *args):
    try:
        f(*args)
    except kind as e:
        return str(e)
    raise AssertionError(f"{f.__name__} does not raise {kind.__name__}")


def text(message):
    return bytes(message.body).decode()


def send(conn, to, *messages):
    with closing(conn.publisher(to)) as publisher:
        for m in messages:
            outcome = publisher.publish(Message(body=m.encode()) if isinstance(m, str) else m)
            expect(outcome.remote_state, OutcomeState.ACCEPTED, "outcome")


class Enough(Exception):
    """Ends Consumer.run."""


class Collector(AMQPMessagingHandler):
    """Collects count messages. It settles each by the next of the functions, and accepts those that have none."""

    def __init__(self, count, *settlements):
        super().__init__()
        self.count, self.settlements, self.messages = count, list(settlements), []

    def on_amqp_message(self, event):
        self.messages.append(event.message)
        if self.settlements:
            self.settlements.pop(0)(self.delivery_context, event)
        else:
            self.delivery_context.accept(event)
        if len(self.messages) == self.count:
            raise Enough


def collect(consumer):
    fails(Enough, consumer.run)
    consumer.close()
    return consumer.handler.messages


def take(conn, queue, count, *settlements, options=None):
    return collect(conn.consumer(address(queue), Collector(count, *settlements), options))


def declarations(conn, management, name):
    management.declare_exchange(ExchangeSpecification(name, exchange_type=ExchangeType.topic))
    management.declare_queue(QuorumQueueSpecification(name, max_len=10))
    binding = management.bind(ExchangeToQueueBindingSpecification(name, name, "a/b.*"))
    send(conn, AddressHelper.exchange_address(name, "a/b.c"), "1", "2")
    info = management.queue_info(name)
    expect((info.queue_type.value, info.message_count, info.arguments["x-max-length"]), ("quorum", 2, 10), "queue")
    refusal = fails(ValidationCodeException, management.declare_queue, QuorumQueueSpecification(name, max_len=11))
    expect("ErrPreconditionFailed" in refusal, True, refusal)
    management.unbind(binding)
    fails(SendException, send, conn, AddressHelper.exchange_address(name, "a/b.c"), "unbound")
    expect(management.purge_queue(name), 2, "purged")
    management.delete_exchange(name)


def outcomes(conn, management, name):
    management.declare_queue(ClassicQueueSpecification(name, max_len=1, overflow_behaviour="reject-publish"))
    send(conn, "", Message(body=b"fits", address=address(name)))
    fails(AmqpMessageRejectedException, send, conn, address(name), "too many")
    fails(SendException, send, conn, AddressHelper.exchange_address("amq.direct", name), "unroutable")


def publish_consume(conn, management, name):
    management.declare_queue(ClassicQueueSpecification(name))
    properties = {"text": "gr\u00fc\u00dfe", "big": 2**40, "ratio": 0.1, "yes": True}
    large = bytes(range(256)) * 4096
    numbers = [str(i) for i in range(50)]  # more than the consumer's credit
    first = Message(body=large, id=7, subject="s", group_id="g", application_properties=properties)
    send(conn, address(name), first, *numbers)
    m, *rest = take(conn, name, 1 + len(numbers))
    expect((m.id, m.subject, m.group_id, m.application_properties), (7, "s", "g", properties), "properties")
    expect(bytes(m.body) == large, True, "the large body is intact")
    expect([text(m) for m in rest], numbers, "order")


def settlements(conn, management, name):
    dead = name + ".dead"
    management.declare_queue(QuorumQueueSpecification(dead))
    management.declare_queue(
        QuorumQueueSpecification(name, dead_letter_exchange="amq.direct", dead_letter_routing_key=dead))
    management.bind(ExchangeToQueueBindingSpecification("amq.direct", dead, dead))
    send(conn, address(name), "m")
    deliveries = take(conn, name, 3,
                      lambda context, event: context.requeue(event),
                      lambda context, event: context.requeue_with_annotations(event, {symbol("x-opt-try"): 2}),
                      lambda context, event: context.discard_with_annotations(event, {symbol("x-opt-why"): "bad"}))
    expect([m.first_acquirer for m in deliveries], [True, False, False], "first-acquirer")
    expect([m.annotations.get("x-opt-try") for m in deliveries], [None, None, 2], "annotations")
    notes = take(conn, dead, 1)[0].annotations
    expect([notes[key] for key in ("x-opt-try", "x-opt-why", "x-first-death-reason")], [2, "bad", "rejected"], "dead")
    management.delete_queue(dead)


def stream_filters(conn, management, name):
    management.declare_queue(StreamSpecification(name))
    send(conn, address(name), *[
        Message(body=str(i).encode(), subject=colour, application_properties={"n": i})
        for i, colour in enumerate(["red", "green", "red", "grey"])])
    for offset, filters, want in [
        (2, {}, ["2", "3"]),
        (OffsetSpecification.first, {"message_properties": MessageProperties(subject="&p:gr")}, ["1", "3"]),
        (OffsetSpecification.first, {"application_properties": {"n": 3}}, ["3"]),
        (OffsetSpecification.first, {"sql": "properties.subject = 'grey' OR n = 2"}, ["2", "3"]),
    ]:
        options = StreamConsumerOptions(offset, StreamFilterOptions(**filters))
        expect([text(m) for m in take(conn, name, len(want), options=options)], want, f"from {offset} with {filters}")


def reply_to(conn, management, name):
    management.declare_queue(ClassicQueueSpecification(name))
    responder = Environment(URL).connection()
    responder.dial()
    collector = Collector(1, lambda context, event: None)  # a direct reply is settled already
    replies = conn.consumer(None, collector, ConsumerOptions(ConsumerSettleStrategy.DirectReplyTo))
    send(conn, address(name), Message(body=b"ping", reply_to=replies.address))
    send(responder, take(responder, name, 1)[0].reply_to, "pong")
    expect(text(collect(replies)[0]), "pong", "reply")
    responder.close()


def unknown_vhost(conn, management, name):
    fails(ConnectionException, Environment(URL + name).connection().dial)


def stuck(*_):
    raise TimeoutError


signal.signal(signal.SIGALRM, stuck)
failed = False
for check in (declarations, outcomes, publish_consume, settlements, stream_filters, reply_to, unknown_vhost):
    title = check.__name__.replace("_", "-")
    signal.alarm(WAIT)
    try:
        connection = Environment(URL).connection()
        connection.dial()
        check(connection, connection.management(), f"{PREFIX}.{title}")
        connection.management().delete_queue(f"{PREFIX}.{title}")
        connection.close()
        print("ok", title, flush=True)
    except Exception as e:
        failed = True
        traceback.print_exc()
        print(f"FAIL {title}: {e!r}", flush=True)
sys.exit(failed)
