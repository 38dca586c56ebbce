"""Gives one stream to two groups. Each has its own acknowledgements, and neither has a copy of the messages."""

from common import ch, consume, declare, publish, take

declare("patterns.orders", {"x-queue-type": "stream"})
declare("patterns.billing", {"x-subscribe": "patterns.orders"})
for n in range(3):
    publish("patterns.orders", f"order {n}")

billing = consume("patterns.billing")
failed = next(billing)
print("billing is done with:", take(billing, 2))
ch.basic_reject(failed.tag, requeue=True)
print("billing gets again:", take(billing, 1))

declare("patterns.audit", {"x-subscribe": "patterns.orders", "x-stream-offset": "first"})
print("audit joins later:", take(consume("patterns.audit"), 3))
