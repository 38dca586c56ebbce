"""stomp.py in the outage test; README.md describes the arguments and the output.

stomp.py tells its listener of a lost connection, and this application then opens a new one. The consumer acknowledges in
transactions.
"""
import itertools
import logging
import os
import queue
import sys
import threading
import time

import stomp

name, *addresses = sys.argv[1:]
nodes = [(a.split(":")[0], int(a.split(":")[1])) for a in addresses]
numbers = itertools.count(1)
logging.disable()


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


class Ended(Exception):
    """The connection has ended."""


class Inbox(stomp.ConnectionListener):
    def __init__(self):
        self.messages, self.receipts = queue.Queue(), queue.Queue()
        self.on_message, self.on_receipt = self.messages.put, self.receipts.put

    def on_error(self, frame):
        self.end("ERROR " + frame.headers["message"])

    def on_disconnected(self):
        self.end("disconnected")

    def end(self, why):
        self.messages.put(Ended(why))
        self.receipts.put(Ended(why))


def take(frames):
    frame = frames.get()
    if isinstance(frame, Ended):
        raise frame
    return frame


def publish(connection, inbox):
    for n in numbers:
        say("sent", n)
        try:
            connection.send("/topic/" + name, str(n), persistent="true", receipt=str(n))
            take(inbox.receipts)
        except Exception as e:
            say("failed", n, str(e) or type(e).__name__)
            raise
        say("confirmed", n)
        time.sleep(0.2)


def consume(connection, inbox):
    connection.subscribe("/amq/queue/" + name, "1", ack="client-individual")
    while True:
        message = take(inbox.messages)
        transaction = connection.begin()
        say("got", message.body)
        connection.ack(message.headers["ack"], transaction=transaction)
        time.sleep(0.1)
        connection.commit(transaction, receipt="commit")
        take(inbox.receipts)


def repeat(work, order):
    while True:
        connection, inbox = stomp.Connection12(order, vhost="/"), Inbox()
        connection.set_listener("", inbox)
        try:
            connection.connect("guest", "guest", wait=True)
            work(connection, inbox)
        except (Ended, stomp.exception.StompException, OSError) as e:
            say("told", str(e) or type(e).__name__)
        time.sleep(1)


threading.Thread(target=repeat, args=(consume, nodes[1:] + nodes[:1]), daemon=True).start()
repeat(publish, nodes)
