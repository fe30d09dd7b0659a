"""Traffic that a shell can't make. `serve` answers, and prints a line when it does. Any other command exits with 0 if it was answered.

serve | tcp ADDRESS PORT [SOURCE] | connect ADDRESS PORT | hold ADDRESS PORT | esp ADDRESS | group ADDRESS PORT | scan ADDRESS
"""
import select
import socket as s
import sys

GROUP, ESP = "239.1.2.3", 50
kind, *words = sys.argv[1:]
s.setdefaulttimeout(2)

if kind == "serve":
    web, group, esp = s.create_server(("", 7000)), s.socket(type=s.SOCK_DGRAM), s.socket(type=s.SOCK_RAW, proto=ESP)
    never_accepts = s.create_server(("", 7002))
    group.bind(("", 7001))
    group.setsockopt(s.IPPROTO_IP, s.IP_ADD_MEMBERSHIP, s.inet_aton(GROUP) + bytes(4))
    print(flush=True)
    while sys.stdin not in (ready := select.select([web, group, esp, sys.stdin], [], [])[0]):
        for one in ready:
            if one is web:
                with web.accept()[0] as client:
                    client.send(b"hello")
            else:
                one.sendto(b"an answer", one.recvfrom(99)[1])
elif kind == "tcp":
    source = (words[2], 0) if words[2:] else None
    sys.exit(s.create_connection((words[0], int(words[1])), source_address=source).recv(9) != b"hello")
elif kind == "connect":
    s.create_connection((words[0], int(words[1])))
elif kind == "hold":
    with s.create_connection((words[0], int(words[1]))):
        print(flush=True)
        sys.stdin.read()
elif kind == "scan":
    for port in range(10_000, 13_000):
        s.socket(type=s.SOCK_DGRAM).sendto(b"", (words[0], port))
else:
    one = s.socket(type=s.SOCK_RAW, proto=ESP) if kind == "esp" else s.socket(type=s.SOCK_DGRAM)
    one.sendto(b"a question", (words[0], int(words[1]) if words[1:] else 0))
    one.recv(99)
