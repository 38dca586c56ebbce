"""Reads a stream twice: reading removes nothing, and each consumer chooses its first message."""

from common import consume, declare, publish, take

declare("patterns.events", {"x-queue-type": "stream", "x-max-age": "7D"})
for event in ("created", "paid", "packed", "shipped"):
    publish("patterns.events", event)

print("from the first:", take(consume("patterns.events", {"x-stream-offset": "first"}), 4))
print("from offset 2:", take(consume("patterns.events", {"x-stream-offset": 2}), 2))
