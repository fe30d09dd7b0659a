"""A client that remembers no MAC address. Asks for each address with ARP 20 times a second, until its input ends.

Prints one line when it has begun. At the end it prints JSON: for each address, every request with its time and its answers.
"""

import json
import select
import socket
import struct
import sys
import time

ARP = 0x0806
# Each request has a sender of its own, which the answer repeats. The range is for tests (RFC 2544).
FIRST_SENDER = 0xC6120000
EVERY_S = 0.05

interface, *addresses = sys.argv[1:]
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ARP))
wire.bind((interface, ARP))
own = wire.getsockname()[4]
asked = {address: [] for address in addresses}


def ask():
    for address, requests in asked.items():
        sender = struct.pack("!I", FIRST_SENDER + len(requests))
        header = struct.pack("!HHHBBH", ARP, 1, 0x0800, 6, 4, 1)
        wire.send(b"\xff" * 6 + own + header + own + sender + bytes(6) + socket.inet_aton(address))
        requests.append({"atMs": time.monotonic() * 1000, "answers": 0})


def listen(seconds):
    until = time.monotonic() + seconds
    while select.select([wire], [], [], max(0, until - time.monotonic()))[0]:
        frame = wire.recv(100)
        requests = asked.get(socket.inet_ntoa(frame[28:32]), [])
        number = struct.unpack("!I", frame[38:42])[0] - FIRST_SENDER
        if frame[20:22] == b"\0\2" and 0 <= number < len(requests):
            requests[number]["answers"] += 1


print("begun", flush=True)
while not select.select([sys.stdin], [], [], 0)[0]:
    ask()
    listen(EVERY_S)
listen(1)
print(json.dumps(asked))
