# See knock.sh.

import os, select, socket, struct


def answer(ticket, said):
    os.write(1, ticket + b" " + said.encode() + b"\n")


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


text, reading, sockets = b"", [0], {}
os.write(1, b"ready\n")
while reading or sockets:
    readable, ended, _ = select.select(reading, sockets.values(), [])
    for ticket in [ticket for ticket in sockets if sockets[ticket] in ended]:
        with sockets.pop(ticket) as one:
            error = one.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        answer(ticket, os.strerror(error) if error else "ok")
    if not readable:
        continue
    more = os.read(0, 65536)
    reading = reading if more else []
    *lines, text = (text + more).split(b"\n")
    for ticket, address, port in (line.split() for line in lines):
        try:
            sockets[ticket] = begin(address.decode(), int(port))
        except OSError as error:
            answer(ticket, error.strerror)
