#!/usr/bin/env bash
# RabbitMQ 3.13.7 lists a binding of a topic exchange in its management API before the binding routes. A message that is published in
# between is confirmed and goes nowhere. A direct exchange has no such moment. So only bind-ok proves a binding, not the API.
# The key has many words, because each word prolongs the moment. Needs python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
web=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
plugins=rabbitmq_management settings="management.tcp.port = $web"
. "$(dirname "$0")/rabbitmq.inc"
python3 -m venv "$dir/venv"; "$dir/venv/bin/pip" install -q amqp==5.3.1 pika==1.3.2

"$dir/venv/bin/python" - "$port" "$web" <<'PY' | tee "$dir/seen"
import base64, http.client, json, sys, amqp, pika
connection = amqp.Connection(f'127.0.0.1:{sys.argv[1]}')
connection.connect()
binder = connection.channel()  # py-amqp can bind without waiting for the answer
publisher = pika.BlockingConnection(pika.ConnectionParameters('127.0.0.1', int(sys.argv[1]))).channel()
publisher.confirm_delivery()
api = http.client.HTTPConnection('127.0.0.1', int(sys.argv[2]))
login = {'Authorization': 'Basic ' + base64.b64encode(b'guest:guest').decode()}
key = '.'.join('k' * 100)

def listed(exchange):
    api.request('GET', f'/api/exchanges/%2F/{exchange}/bindings/source', headers=login)
    return bool(json.load(api.getresponse()))

binder.queue_declare('q', auto_delete=False)
for kind in 'topic', 'direct':
    unrouted = 0
    for i in range(300):
        exchange = f'{kind}{i}'
        binder.exchange_declare(exchange, kind)
        binder.queue_bind('q', exchange, key, nowait=True)
        while not listed(exchange):
            pass
        try:
            publisher.basic_publish(exchange, key, b'', mandatory=True)
        except pika.exceptions.UnroutableError:
            unrouted += 1
        binder.exchange_delete(exchange)
    print(f'{kind}: {unrouted} of 300', file=sys.stderr)
    print(f"{kind}: {'some' if unrouted else 'no'} messages are unroutable although the binding is listed")
PY

diff "$dir/seen" - <<'SEEN'
topic: some messages are unroutable although the binding is listed
direct: no messages are unroutable although the binding is listed
SEEN
