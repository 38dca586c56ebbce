#!/usr/bin/env bash
# amqplib 2.4.4: a program publishes 2,000 messages, awaits connection.close() without an error, and RabbitMQ 3.13.7 has none of
# them. The client interleaves the frames of its channels, connection.close among the first, and the broker ignores all that comes
# after it. Awaiting channel.close() first is enough: then all 2,000 arrive, without confirms.
# Needs node, npm, python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
. "$(dirname "$0")/rabbitmq.inc"
cd "$dir"; npm init -y >/dev/null
npm install --silent --no-audit --no-fund amqplib@2.4.4

cat >close.js <<'JS'
const amqplib = require('amqplib')
const url = process.argv[2]

async function main() {
  const reader = await (await amqplib.connect(url)).createChannel()
  for (const first of ['connection', 'channel']) {
    const { queue } = await reader.assertQueue('', { exclusive: true })
    const connection = await amqplib.connect(url)
    const channel = await connection.createChannel()
    for (let i = 0; i < 2000; i++) channel.sendToQueue(queue, Buffer.alloc(100))
    if (first === 'channel') await channel.close()
    await connection.close()
    await new Promise(done => setTimeout(done, 1000))
    const { messageCount } = await reader.checkQueue(queue)
    console.log(`${first} closed first: ${messageCount} of 2000 arrived`)
  }
  process.exit()
}
main()
JS
node close.js "amqp://guest:guest@127.0.0.1:$port" | tee seen

diff seen - <<'SEEN'
connection closed first: 0 of 2000 arrived
channel closed first: 2000 of 2000 arrived
SEEN
