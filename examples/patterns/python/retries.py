"""Tries a message three times, with growing delays, and then finds it among the dead letters."""

from common import ch, consume, declare, publish

declare("patterns.failed")
declare("patterns.jobs", {
    "x-delayed-retry-min": 100, "x-delayed-retry-multiplier": 2, "x-delivery-limit": 2,
    "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "patterns.failed",
})
publish("patterns.jobs", "send mail")

jobs = consume("patterns.jobs")
for attempt in (1, 2, 3):
    job = next(jobs)
    print(f"attempt {attempt} fails: {job.body}")
    ch.basic_reject(job.tag, requeue=True)
dead = next(consume("patterns.failed"))
print(f"dead letter: {dead.body} ({dead.headers['x-first-death-reason']})")
ch.basic_ack(dead.tag)
