"""Asks the kernel every 10 ms where each node routes two addresses. Shares nothing with the program that it watches.

Arguments: PID,FIRST,LAST of each node: a process of it, and addresses of the first and last route that a switch changes.
For each line of input it prints an empty line when it watches, and then the ms from the first change to the last.
"""
import ctypes
import os
import socket
import struct
import sys
import time

CLONE_NEWNET, RTM_GETROUTE, RTA_DST, RTA_OIF = 0x40000000, 26, 1, 4
libc = ctypes.CDLL(None, use_errno=True)


def asker(pid, address):
    """A function that gives the interface by which this node sends to the address."""
    with open(f"/proc/{pid}/ns/net") as space:
        if libc.setns(space.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")
    link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)
    question = struct.pack("IHHIIBB10xHH", 36, RTM_GETROUTE, 1, 0, 0, socket.AF_INET, 32, 8, RTA_DST)
    question += socket.inet_aton(address)
    key = struct.pack("HH", 8, RTA_OIF)

    def ask():
        link.send(question)
        answer = link.recv(1024)
        at = answer.index(key, 28)
        return answer[at + 4 : at + 8]

    return ask


nodes = [argument.split(",") for argument in sys.argv[1:]]
firsts = [asker(pid, first) for pid, first, _ in nodes]
lasts = [asker(pid, last) for pid, _, last in nodes]
# Its clock must not wait for the nodes' programs.
os.setpriority(os.PRIO_PROCESS, 0, -20)
for _ in sys.stdin:
    before = {ask: ask() for ask in firsts + lasts}
    print(flush=True)
    # The first change came after the last look that missed it began.
    began = looked = time.monotonic()
    while all(ask() == before[ask] for ask in firsts):
        began = looked
        time.sleep(0.01)
        looked = time.monotonic()
    left = lasts
    while left := [ask for ask in left if ask() == before[ask]]:
        time.sleep(0.01)
    print(round((time.monotonic() - began) * 1000), flush=True)
