#!/usr/bin/env bash
# With rabbit_stream_fanout, an RPC server of oslo.messaging 18.4.0 runs the last cast from before its start, because it subscribes
# from "last". It also keeps its offset when it reconnects. If the stream was deleted meanwhile, as when a broker is reset or
# replaced, it ignores casts without an error until the new stream has reached that offset. The peer is RabbitMQ 3.13.7.
# Needs python3 (3.11) and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
. "$(dirname "$0")/rabbitmq.inc"
python3 -m venv "$dir/env"
"$dir/env/bin/pip" install -q --disable-pip-version-check oslo.messaging==18.4.0 kombu==5.7.0 amqp==5.4.2

cat >"$dir/oslo.conf" <<CONF
[DEFAULT]
transport_url = rabbit://guest:guest@127.0.0.1:$port/
[oslo_messaging_rabbit]
rabbit_stream_fanout = true
rabbit_quorum_queue = true
rabbit_transient_quorum_queue = true
rabbit_qos_prefetch_count = 10
kombu_reconnect_delay = 4
CONF

cat >"$dir/casts.py" <<'PY'
import gc, os, queue, socket, sys, time, amqp, oslo_messaging
from oslo_config import cfg

cfg.CONF(['--config-file', sys.argv[1]])
transport = oslo_messaging.get_rpc_transport(cfg.CONF)
target = oslo_messaging.Target(topic='agents', server='a')
casts = queue.Queue()

class Agent:
    def update(self, context, text):
        casts.put(text)

    def ping(self, context):
        pass

def cast(*texts):
    for text in texts:
        oslo_messaging.get_rpc_client(transport, target).prepare(fanout=True).cast({}, 'update', text=text)

def ping():  # the server has subscribed when it answers
    oslo_messaging.get_rpc_client(transport, target).call({}, 'ping')

def until(last):
    return list(iter(lambda: casts.get(timeout=60), last)) + [last]

admin = amqp.Connection(f'127.0.0.1:{sys.argv[2]}')
admin.connect()
channel = admin.channel()
channel.exchange_declare('agents_fanout', 'fanout', durable=True, auto_delete=True)
channel.queue_declare('agents_fanout', durable=True, auto_delete=False, arguments={'x-queue-type': 'stream', 'x-max-age': '1800s'})
channel.queue_bind('agents_fanout', 'agents_fanout')
cast('old 1', 'old 2')

sockets = lambda: {s for s in gc.get_objects() if type(s) is socket.socket}
others = sockets()
oslo_messaging.get_rpc_server(transport, target, [Agent()]).start(override_pool_size=1)
its_sockets = sockets() - others
ping()
cast('new')
print('a new server runs', until('new'), flush=True)

for s in its_sockets:
    s.shutdown(socket.SHUT_RDWR)
channel.queue_delete('agents_fanout')
ping()
cast(*'12345')
print('of casts 1 to 5 in a new stream it runs', until('5'), flush=True)
os._exit(0)
PY
"$dir/env/bin/python" "$dir/casts.py" "$dir/oslo.conf" "$port" | tee "$dir/seen"

diff "$dir/seen" - <<'SEEN'
a new server runs ['old 2', 'new']
of casts 1 to 5 in a new stream it runs ['4', '5']
SEEN
