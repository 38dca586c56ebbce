"""Takes a subscription back to offset 1 while its consumer stays attached. API_URL names another broker's API."""

import base64
import json
import os
import urllib.parse
import urllib.request

from common import ch, consume, declare, publish, take


def post(path, body):
    """Calls the management API, and returns the number of messages in its answer."""
    api = urllib.parse.urlsplit(os.environ.get("API_URL", "http://guest:guest@localhost:15672"))
    login, _, host = api.netloc.rpartition("@")
    login = base64.b64encode(urllib.parse.unquote_to_bytes(login)).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    request = urllib.request.Request(f"{api.scheme}://{host}{path}", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request) as response:
        return json.load(response)["messages"]


declare("patterns.payments", {"x-queue-type": "stream"})
declare("patterns.ledger", {"x-subscribe": "patterns.payments"})
for n in range(3):
    publish("patterns.payments", f"payment {n}")
ledger = consume("patterns.ledger")
print("booked:", take(ledger, 3))
# Acknowledgements have no answer. This call has one, and the queue gets it after them.
ch.queue_declare("patterns.ledger", passive=True)

print("a dry run counts:", post("/api/queues/%2F/patterns.ledger/rewind", {"to": 1, "dry_run": True}))
again = post("/api/queues/%2F/patterns.ledger/rewind", {"to": 1})
print("booked again:", take(ledger, again))
