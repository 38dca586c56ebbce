"""Paho in the outage test; README.md describes the arguments and the output. A name that ends with 5 chooses MQTT 5.

Paho knows one address, and reconnects by itself. The publisher has a clean session, and the subscriber a lasting one.
"""
import itertools
import os
import sys
import threading
import time

import paho.mqtt.client as mqtt

name, *addresses = sys.argv[1:]
v5 = name.endswith("5")


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def start(role, address, lasting=False, **callbacks):
    version, options = {"protocol": mqtt.MQTTv5} if v5 else {"clean_session": not lasting}, {}
    if v5 and lasting:
        options = {"clean_start": False, "properties": mqtt.Properties(mqtt.PacketTypes.CONNECT)}
        options["properties"].SessionExpiryInterval = 3600
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, f"{name}-{role}", **version)
    client.on_disconnect = lambda *_: say("reconnecting")
    for event, callback in callbacks.items():
        setattr(client, event, callback)
    host, port = address.split(":")
    client.connect(host, int(port), **options)
    client.loop_start()
    return client


def on_subscribe(client, data, mid, codes, properties):
    if codes[0].is_failure:
        say("told", "SUBACK", codes[0])
    subscribed.set()


def on_publish(client, data, mid, code, properties):
    say(*(("failed", mid, "PUBACK", code) if code.is_failure else ("confirmed", mid)))


subscribed = threading.Event()
start("subscriber", addresses[1], lasting=True, on_connect=lambda c, *_: c.subscribe(name, 1),
      on_subscribe=on_subscribe, on_message=lambda c, _, m: say("got", m.payload.decode()))
# The publisher must not depend on this client, which is on the node that freezes.
start("display", addresses[1], on_connect=lambda c, *_: c.subscribe(name, 0))
subscribed.wait()
publisher = start("publisher", addresses[0], on_publish=on_publish)
for n in itertools.count(1):
    say("sent", n)
    assert publisher.publish(name, str(n), 1).mid == n
    time.sleep(0.2)
