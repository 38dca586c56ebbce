#!/usr/bin/env bash
# In confluent-kafka 2.16.0 for Python, a record with an empty or a null value is false, because len() of a record is that of
# its value. poll() returns None if nothing has come, so "if not record: continue" looks right. That test skips every
# tombstone, and the consumer commits past them. The peer is librdkafka's own mock cluster.
# Needs python3. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT; cd "$dir"
python3 -m venv env
env/bin/pip install -q --disable-pip-version-check confluent-kafka==2.16.0

cat >false.py <<'PY'
from confluent_kafka import Consumer, Producer, TopicPartition

producer = Producer({'test.mock.num.brokers': 1, 'log_level': 0})
for value in (b'Ada', b'', None):
    producer.produce('customers', key='7', value=value, partition=0)
producer.flush(60)

broker, = producer.list_topics(timeout=60).brokers.values()
consumer = Consumer({'bootstrap.servers': f'{broker.host}:{broker.port}', 'group.id': 'g'})
consumer.assign([TopicPartition('customers', 0, 0)])
for _ in range(3):
    record = consumer.poll(60)
    print(record.offset(), record.value(), 'handled' if record else 'skipped')
print('committed:', consumer.commit(asynchronous=False)[0].offset)
consumer.close()
PY
env/bin/python false.py | tee seen

diff seen - <<'SEEN'
0 b'Ada' handled
1 b'' skipped
2 None skipped
committed: 3
SEEN
