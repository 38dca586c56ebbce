"""Has an exchange hold each message for its own time."""

from common import ch, consume, declare, publish, take

declare("patterns.reminders")
ch.exchange_declare("patterns.later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
ch.queue_bind("patterns.reminders", "patterns.later")

for ms in (3_600_000, 300):
    publish("", f"after {ms} ms", {"x-delay": ms}, exchange="patterns.later")
print("first to arrive:", take(consume("patterns.reminders"), 1))
ch.exchange_delete("patterns.later")
