"""Puts a selector in each of its three places: on a binding, on a subscription and on a consumer."""

from common import ch, consume, declare, publish, take

declare("patterns.sales", {"x-queue-type": "stream"})
declare("patterns.large")
declare("patterns.all")
ch.exchange_declare("patterns.shop", "fanout", auto_delete=True)  # ends with its bindings
ch.queue_bind("patterns.sales", "patterns.shop")
ch.queue_bind("patterns.all", "patterns.shop")

ch.queue_bind("patterns.large", "patterns.shop", arguments={"x-selector": "amount > 100"})
declare("patterns.media", {"x-subscribe": "patterns.sales", "x-selector": "tag IN ('book', 'film')"})
toys = consume("patterns.all", {"x-selector": "tag = 'toy' AND amount < 100"})

for tag, amount in (("book", 120), ("toy", 300), ("film", 15), ("toy", 8)):
    publish("", f"{tag} for {amount}", {"tag": tag, "amount": amount}, exchange="patterns.shop")
print("binding:", take(consume("patterns.large"), 2))
print("subscription:", take(consume("patterns.media"), 2))
print("consumer:", take(toys, 1))
print("left for other consumers:", take(consume("patterns.all"), 3))
