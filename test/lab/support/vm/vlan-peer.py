# The other end of a node's VLANs, for a kernel that has none: it tags its frames itself.
# Pings each VLAN=ADDRESS five times a second, until its input ends. Then prints, for each VLAN, when each ping left
# and whether it was answered with the tag: {"100": [[ms since 1970, true], ...]}
# usage: vlan-peer.py MAC VLAN=ADDRESS...
import json
import select
import socket
import struct
import sys
import time

ETH_P_ALL, SOL_PACKET, PACKET_AUXDATA = 3, 263, 8
IPV4, ARP, TAGGED = b"\x08\x00", b"\x08\x06", b"\x81\x00"
EVERY_S, LAST_ANSWERS_S = 0.2, 5

node_mac = bytes.fromhex(sys.argv[1].replace(":", ""))
targets = {int(vlan): socket.inet_aton(address) for vlan, address in (word.split("=") for word in sys.argv[2:])}
pings = {vlan: [] for vlan in targets}

wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
wire.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
# All other traffic of this interface comes here too.
wire.setsockopt(socket.SOL_SOCKET, 33, 1 << 25)  # SO_RCVBUFFORCE
wire.bind(("eth0", 0))
own_mac = wire.getsockname()[4]


def own_address(vlan):
    return targets[vlan][:3] + b"\x02"


def checksum(data):
    total = sum(struct.unpack(f"!{len(data) // 2}H", data)) % 0xFFFF
    return struct.pack("!H", ~total & 0xFFFF)


def send(vlan, kind, payload):
    wire.send(node_mac + own_mac + TAGGED + struct.pack("!H", vlan) + kind + payload)


def ping(vlan):
    number = struct.pack("!I", len(pings[vlan]))
    icmp = b"\x08\x00" + checksum(b"\x08\x00" + number) + number
    head, addresses = struct.pack("!BBHIBB", 0x45, 0, 28, 0, 64, 1), own_address(vlan) + targets[vlan]
    pings[vlan].append([round(time.time() * 1000), False])
    send(vlan, IPV4, head + checksum(head + addresses) + addresses + icmp)


def receive():
    # The kernel takes the tag out of the frame, and reports it beside it.
    frame, [(_, _, beside)], _, source = wire.recvmsg(128, 64)
    vlan = struct.unpack_from("H", beside, 16)[0] & 0xFFF
    if vlan not in targets or source[2] == socket.PACKET_OUTGOING:
        return
    kind, body = frame[12:14], frame[14:]
    if kind == ARP and body[7] == 1 and body[24:28] == own_address(vlan):
        send(vlan, ARP, body[:6] + b"\x00\x02" + own_mac + own_address(vlan) + body[8:18])
    elif kind == IPV4 and body[9] == 1 and body[20] == 0:
        [number] = struct.unpack_from("!I", body, 24)
        if number < len(pings[vlan]):
            pings[vlan][number][1] = True


def listen(seconds, *others):
    """Whether one of the others became readable."""
    until = time.monotonic() + seconds
    while (left := until - time.monotonic()) > 0:
        ready, _, _ = select.select([wire, *others], [], [], left)
        if wire in ready:
            receive()
        elif ready:
            return True
    return False


while True:
    for vlan in targets:
        ping(vlan)
    if listen(EVERY_S, sys.stdin):
        break
listen(LAST_ANSWERS_S)
print(json.dumps(pings))
