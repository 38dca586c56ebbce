#!/usr/bin/env bash
# rstream 1.1.1 decodes the strings of an AMQP 1.0 message as bytes, and encodes bytes as the type binary. So a service that
# reads a message from a stream and publishes the same object again changes the types of its ids and application properties.
# The subject, whose type is fixed, stays a string. The reader here is Qpid Proton 0.40.0, which tells the two types apart.
#
#   sent:      correlation_id str, subject str, colour str
#   passed on: correlation_id binary, subject str, colour binary
#
# Needs python3 with venv, its headers and a C compiler. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install -q --disable-pip-version-check rstream==1.1.1 python-qpid-proton==0.40.0

"$dir/venv/bin/python" - <<'PY'
import sys

import proton
import rstream


def types(encoded):
    m = proton.Message()
    m.decode(encoded)
    values = {"correlation_id": m.correlation_id, "subject": m.subject, "colour": m.properties["colour"]}
    return ", ".join(f"{name} {'str' if isinstance(v, str) else 'binary'}" for name, v in values.items())


sent = bytes(rstream.AMQPMessage(body=b"order", application_properties={"colour": "red"},
                                 properties=rstream.Properties(correlation_id="c-1", subject="new")))
before, after = types(sent), types(bytes(rstream.amqp_decoder(sent)))
print(f"sent:      {before}\npassed on: {after}")
sys.exit((before, after) != ("correlation_id str, subject str, colour str",
                             "correlation_id binary, subject str, colour binary"))
PY
