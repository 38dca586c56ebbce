"""Keeps the steps of each order in sequence, while other orders pass."""

from common import ch, consume, declare, publish, take

declare("patterns.steps", {"x-message-group": "order"})
for order, step in (("A", "pay"), ("A", "ship"), ("B", "pay"), ("B", "ship")):
    publish("patterns.steps", f"{step} {order}", {"order": order})

steps = consume("patterns.steps")
slow = next(steps)
print("in progress:", slow.body)
print("done meanwhile:", take(steps, 2))
ch.basic_reject(slow.tag, requeue=True)
print("after its failure:", take(steps, 2))
