# See knock.sh.

import os, select, socket, struct, sys


def answer(ticket, said):
    print(ticket, said, flush=True)


def begin(address, port):
    one = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    one.setblocking(False)
    one.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
    one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    try:
        one.connect((address, port))
    except BlockingIOError:
        pass
    return one


tickets = {}
print("ready", flush=True)
for ticket, address, port in map(str.split, sys.stdin.readlines()):
    try:
        tickets[begin(address, int(port))] = ticket
    except OSError as error:
        answer(ticket, error.strerror)
while tickets:
    for one in select.select([], tickets, [])[1]:
        with one:
            error = one.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        answer(tickets.pop(one), os.strerror(error) if error else "ok")
