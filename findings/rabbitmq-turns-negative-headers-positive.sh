#!/usr/bin/env bash
# A header of -3,000,000,000 that pika 1.3.2 publishes comes back to pika as 18,446,744,070,709,551,616 if RabbitMQ 3.13.7 is in
# between, and unchanged otherwise. pika writes 64-bit integers with the type L and reads L as signed, but reads l as unsigned;
# RabbitMQ 3.13 decodes headers and encodes them again, always with l, in the order of their names.
# Needs python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
. "$(dirname "$0")/rabbitmq.inc"
python3 -m venv "$dir/env"
"$dir/env/bin/pip" install -q --disable-pip-version-check pika==1.3.2

cat >"$dir/negative.py" <<'PY'
import sys, pika, pika.data

headers = {'n': -3000000000, 'a': 1}
pieces = []
pika.data.encode_table(pieces, headers)
print('without a broker:', {k: int(v) for k, v in pika.data.decode_table(b''.join(pieces), 0)[0].items()})

channel = pika.BlockingConnection(pika.ConnectionParameters('127.0.0.1', int(sys.argv[1]))).channel()
queue = channel.queue_declare('', exclusive=True).method.queue
channel.basic_publish('', queue, b'', pika.BasicProperties(headers=headers))
_, properties, _ = channel.basic_get(queue, auto_ack=True)
print('through RabbitMQ:', {k: int(v) for k, v in properties.headers.items()})
PY
"$dir/env/bin/python" "$dir/negative.py" "$port" | tee "$dir/seen"

diff "$dir/seen" - <<'SEEN'
without a broker: {'n': -3000000000, 'a': 1}
through RabbitMQ: {'a': 1, 'n': 18446744070709551616}
SEEN
