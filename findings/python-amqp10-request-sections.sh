#!/usr/bin/env bash
# rabbitmq-amqp-python-client 1.0.1 sends a management request that has no body with its sections out of order: an amqp-value
# comes before the properties. AMQP 1.0 (3.2) puts the body after them. The client overwrites the four bytes of the empty header
# section with a null value. RabbitMQ takes the sections in any order; a broker that checks the order refuses to delete a queue.
# Needs python3 with its headers, and a C compiler. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT; cd "$dir"
python3 -m venv env
env/bin/pip install -q --disable-pip-version-check rabbitmq-amqp-python-client==1.0.1 python-qpid-proton==0.40.0

cat >sections.py <<'PY'
from unittest.mock import Mock
from proton import Data
from rabbitmq_amqp_python_client import ClassicQueueSpecification, Management

NAMES = {0x70: 'header', 0x73: 'properties', 0x77: 'amqp-value'}

def show(payload):
    payload, sections = bytes(payload), []
    while payload:
        data = Data()
        payload = payload[data.decode(payload):]
        sections.append(NAMES[data.get_object().descriptor])
    print(', '.join(sections))

# The connection is a mock. Its link shows what the client would send.
connection, link = Mock(), Mock(stream=show)
link.target.address = '/management'
connection.create_sender().send = lambda message: message.send(link)
connection.create_receiver().receive().subject = '200'
management = Management(connection)
management.open()
print('declare_queue: ', end='')
management.declare_queue(ClassicQueueSpecification('q'))
print('delete_queue: ', end='')
management.delete_queue('q')
PY
env/bin/python sections.py | tee seen

diff seen - <<'SEEN'
declare_queue: header, properties, amqp-value
delete_queue: amqp-value, properties
SEEN
