#!/usr/bin/env bash
# In RabbitMQ 3.13.7 the length limit of a quorum queue with reject-publish does not hold for dead letters of the default strategy:
# a full queue with a limit of 10 takes 200 more. A classic queue refuses them.
# Needs python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
. "$(dirname "$0")/rabbitmq.inc"
python3 -m venv "$dir/venv"; "$dir/venv/bin/pip" install -q pika==1.3.2

"$dir/venv/bin/python" - "$port" <<'PY' | tee "$dir/seen"
import sys, time, pika
channel = pika.BlockingConnection(pika.ConnectionParameters('127.0.0.1', int(sys.argv[1]))).channel()
channel.confirm_delivery()
for kind in 'classic', 'quorum':
    channel.queue_declare(kind, durable=True, arguments={'x-queue-type': kind, 'x-max-length': 10, 'x-overflow': 'reject-publish'})
    for _ in range(10):
        channel.basic_publish('', kind, b'')
    source = f'to {kind}'
    channel.queue_declare(source, arguments={'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': kind})
    for _ in range(200):
        channel.basic_publish('', source, b'')
        time.sleep(0.005)  # the letters come one by one, not as a burst that is already under way
    time.sleep(3)
    print(f'{kind}: {channel.queue_declare(kind, passive=True).method.message_count} messages')
PY

diff "$dir/seen" - <<'SEEN'
classic: 10 messages
quorum: 210 messages
SEEN
