"""oslo.messaging, OpenStack's RPC, with streams for fanout and quorum queues for the rest. Usage: client.py URL PREFIX"""

import contextlib
import glob
import os
import queue
import socket
import sys
import tempfile
import threading
import time
import traceback
import urllib.parse

import kombu
import oslo_messaging
from oslo_config import cfg

URL, PREFIX = sys.argv[1:3]
BROKER = urllib.parse.urlsplit(URL)
WAIT = 120  # seconds until a message counts as lost
TOPIC = f"{PREFIX}.agents"
STREAM = f"{TOPIC}_fanout"

# The settings of a deployment without classic queues. The small prefetch and the short delay are for the test.
CONFIG = """
[oslo_messaging_rabbit]
rabbit_stream_fanout = true
rabbit_quorum_queue = true
rabbit_transient_quorum_queue = true
use_queue_manager = true
hostname = {hostname}
processname = {process}
rabbit_qos_prefetch_count = 5
kombu_reconnect_delay = 0.1

[oslo_concurrency]
lock_path = {folder}
"""


def expect(got, want, what):
    if got != want:
        raise AssertionError(f"{what}: got {got!r}, want {want!r}")


class Line:
    """A TCP relay to the broker. Its connections can be broken, and new ones held up."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "%s:%d" % self.listener.getsockname()
        self.lock, self.sockets = threading.Lock(), []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            with self.lock:
                far = socket.create_connection((BROKER.hostname, BROKER.port))
                self.sockets += [near, far]
            for ends in (near, far), (far, near):
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source, destination):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                destination.sendall(data)
            destination.shutdown(socket.SHUT_WR)

    @contextlib.contextmanager
    def broken(self):
        with self.lock:
            for s in self.sockets:
                with contextlib.suppress(OSError):
                    s.shutdown(socket.SHUT_RDWR)
            yield


def transport(process, address=f"{BROKER.hostname}:{BROKER.port}"):
    path = os.path.join(folder.name, f"{process}.conf")
    with open(path, "w") as f:
        f.write(CONFIG.format(hostname=PREFIX, process=process, folder=folder.name))
    conf = cfg.ConfigOpts()
    for c in conf, cfg.CONF:  # oslo.concurrency reads the global one
        c(["--config-file", path])
    return oslo_messaging.get_rpc_transport(conf, f"rabbit://{BROKER.username}:{BROKER.password}@{address}/")


class Agent:
    """An RPC server, such as each compute node has."""

    def __init__(self, name, *address):
        self.name, self.casts = name, queue.Queue()
        self.transport = transport(name, *address)
        target = oslo_messaging.Target(exchange=PREFIX, topic=TOPIC, server=name)
        self.server = oslo_messaging.get_rpc_server(self.transport, target, [self])
        self.server.start(override_pool_size=1)  # one thread keeps the order
        self.call()  # it has subscribed to all its queues before it answers

    def who(self, _context):
        return self.name

    def update(self, _context, n):
        self.casts.put(n)

    def call(self):
        expect(client.prepare(server=self.name).call({}, "who"), self.name, "reply")

    def expect(self, numbers):
        expect([self.casts.get(timeout=WAIT) for _ in numbers], list(numbers), f"casts at {self.name}")

    def stop(self):
        self.server.stop()
        self.server.wait()
        self.transport.cleanup()


def cast(numbers):
    for n in numbers:
        client.prepare(fanout=True).cast({}, "update", n=n)


def fanout():
    cast(range(50))
    for agent in agents:
        agent.expect(range(50))
    with kombu.Connection(URL) as connection:  # refused unless it is a stream, with the default age
        connection.channel().queue_declare(STREAM, durable=True, auto_delete=False,
                                           arguments={"x-queue-type": "stream", "x-max-age": "1800s"})


def calls():
    for agent in agents:
        agent.call()
    expect({client.call({}, "who") for _ in range(10)} - {"a", "b"}, set(), "replies of others")


def reconnect():
    """An agent resumes after its last offset, so it gets the casts that it has missed."""
    with line.broken():
        cast(range(50, 70))
        agents[0].expect(range(50, 70))
    cast([70])
    agents[0].expect([70])
    agents[1].expect(range(50, 71))


def restart():
    """A new agent subscribes from "last", so it gets one cast from before its start."""
    agents.pop().stop()
    cast(range(71, 75))
    agents.append(Agent("b"))
    cast([75])
    agents[0].expect(range(71, 76))
    agents[1].expect([74, 75])


def stream_deleted():
    """The agents are cancelled, and declare the stream again. Casts are lost until they have.

    A busy agent may overlook the cancel, and resume at its old offset. The new stream reaches that offset here too.
    """
    with kombu.Connection(URL) as connection:
        connection.channel().queue_delete(STREAM)
    deadline = time.monotonic() + WAIT
    while any(agent.casts.empty() for agent in agents):
        expect(time.monotonic() < deadline, True, "the agents are back in time")
        with contextlib.suppress(oslo_messaging.MessageDeliveryFailure):  # the exchange has gone with the stream
            cast([76])
    for agent in agents:
        agent.expect([76])


CHECKS = [("fanout", fanout), ("calls", calls), ("reconnect", reconnect), ("restart", restart), ("stream-deleted", stream_deleted)]

folder, line = tempfile.TemporaryDirectory(), Line()
client = oslo_messaging.get_rpc_client(transport("client"), oslo_messaging.Target(exchange=PREFIX, topic=TOPIC), timeout=WAIT)
failed = False
try:
    agents = [Agent("a"), Agent("b", line.address)]
    for name, check in CHECKS:
        try:
            check()
            print("ok", name, flush=True)
        except Exception as e:
            failed = True
            traceback.print_exc()
            print(f"FAIL {name}: {e!r}", flush=True)
except Exception:
    failed = True
    traceback.print_exc()
folder.cleanup()
for counter in glob.glob(f"/dev/shm/{glob.escape(PREFIX)}_*_qmanager"):
    os.remove(counter)
os._exit(failed)  # the agents' threads would keep the program running
