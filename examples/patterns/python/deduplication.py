"""Publishes some messages twice, as a publisher must that has missed their confirms."""

from common import consume, declare, publish, take

declare("patterns.till")
for n in (1, 2, 2, 1, 3):
    publish("patterns.till", f"sale {n}", {"x-producer-id": "till-7", "x-producer-sequence": n})
print("by sequence number:", take(consume("patterns.till"), 3))

declare("patterns.mail", {"x-deduplication-window-ttl": 3_600_000})
for mail in ("welcome", "welcome", "invoice"):
    publish("patterns.mail", mail, {"x-deduplication-header": mail})
print("by id:", take(consume("patterns.mail"), 2))
