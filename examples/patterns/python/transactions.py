"""Delivers a message only if a database has its order, even if the service fails in between."""

import uuid

from common import ch, consume, declare, publish, take

declare("patterns.shipping")
declare("patterns.checks")
checks = consume("patterns.checks")
database = set()


def prepare(order):
    tx = str(uuid.uuid4())
    headers = {"x-transaction-id": tx, "x-transaction": "prepare", "x-check-after": 300}
    publish("patterns.shipping", order, headers, reply_to="patterns.checks")
    return tx


def decide(tx):
    verdict = "commit" if tx in database else "rollback"
    publish("amq.transactions", "", {"x-transaction-id": tx, "x-transaction": verdict})
    return verdict


def answer(tx):
    """A service answers checks all the time. One may still come for a transaction that is decided."""
    verdict = None
    while not verdict:
        check = next(checks)
        if check.headers["x-transaction-id"] == tx:
            verdict = decide(tx)
        ch.basic_ack(check.tag)
    return verdict


tx = prepare("order 1")
database.add(tx)
print("order 1 goes well:", decide(tx))

tx = prepare("order 2")
print("order 2 fails before the database has it, and the broker asks:", answer(tx))

tx = prepare("order 3")
database.add(tx)
print("order 3 fails after that, and the broker asks:", answer(tx))

print("delivered:", take(consume("patterns.shipping"), 2))
