#!/usr/bin/env bash
# omkafka of rsyslog 8.2302.0 writes a message twice if the broker is away, even with enable.idempotence=true. The message
# is logged while no broker listens, so no answer can have been lost. The peer is librdkafka's own mock cluster.
# Needs python3, and Debian 12 with its package lists. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT; cd "$dir"
apt-get download -qq rsyslog rsyslog-kafka librdkafka1 libestr0 libfastjson4
for package in *.deb; do dpkg -x "$package" root; done
libraries=$(echo "$dir"/root/usr/lib/*-linux-gnu)
export PATH=$dir/root/usr/sbin:$PATH LD_LIBRARY_PATH=$libraries RSYSLOG_MODDIR=$libraries/rsyslog/
rsyslogd -v | grep -F 8.2302.0 >/dev/null
python3 -m venv env
env/bin/pip install -q --disable-pip-version-check confluent-kafka==2.16.0

cat >twice.py <<'PY'
import os, select, socket, subprocess, threading, time
from confluent_kafka import Consumer, Producer, TopicPartition

cluster = Producer({'test.mock.num.brokers': 1, 'log_level': 0})
broker, = cluster.list_topics('logs', timeout=60).brokers.values()
door = socket.socket()  # rsyslog's bootstrap address, which refuses connections until it listens
door.bind(('127.0.0.1', 0))

def forward():
    while True:
        with door.accept()[0] as a, socket.create_connection((broker.host, broker.port)) as b:
            while data := (ready := select.select([a, b], [], [])[0][0]).recv(65536):
                (b if ready is a else a).sendall(data)

here = os.getcwd()
open('conf', 'w').write(f'''
module(load="imuxsock" SysSock.Name="{here}/log")
module(load="omkafka")
template(name="text" type="string" string="%msg%")
if $programname == "shop" then action(type="omkafka" broker="127.0.0.1:{door.getsockname()[1]}" topic="logs"
    template="text" partitions.useFixed="0" confParam=["enable.idempotence=true"]
    action.resumeRetryCount="-1" action.resumeInterval="5" queue.type="LinkedList")
''')
rsyslog = subprocess.Popen(['rsyslogd', '-n', '-f', f'{here}/conf', '-i', f'{here}/pid'], stderr=subprocess.DEVNULL)
try:
    while not os.path.exists('log'):
        time.sleep(0.1)
    for text in ('a', 'b', 'c'):
        subprocess.run(['logger', '-u', 'log', '-t', 'shop', text], check=True)
        time.sleep(1)
    door.listen()
    threading.Thread(target=forward, daemon=True).start()
    consumer = Consumer({'bootstrap.servers': f'{broker.host}:{broker.port}', 'group.id': 'g'})
    consumer.assign([TopicPartition('logs', 0, 0)])
    seen = []
    while 'c' not in seen:
        seen.append(consumer.poll(60).value().decode().strip())
    consumer.close()
finally:
    rsyslog.kill()
print('stored:', *seen)
assert set(seen) == {'a', 'b', 'c'} and len(seen) > 3
PY
env/bin/python twice.py
