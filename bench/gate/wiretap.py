"""Counts the frames between two nodes on a port of the lab's bridge, and those with the payload of bench/in-place/sockets.py.

wiretap.py PORT MAC MAC ADDRESS ADDRESS. Prints a line when it listens, and the counts when its input ends.
"""
import json, select, socket, sys

MARK = b'\x0akubernetes\7default\3svc'
macs = {bytes.fromhex(mac.replace(':', '')) for mac in sys.argv[2:4]}
nodes = {socket.inet_aton(address) for address in sys.argv[4:6]}
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS = 33, 263, 6
tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 26)
tap.bind((sys.argv[1], 0))
print(flush=True)
counts = {'frames': 0, 'marked': 0}
while sys.stdin not in select.select([tap, sys.stdin], [], [])[0]:
    frame = tap.recv(1 << 17)
    # TCP from node to node is the probe's control path, which no pod network carries.
    is_control = frame[12:14] == b'\x08\0' and frame[23] == 6 and {frame[26:30], frame[30:34]} == nodes
    if {frame[:6], frame[6:12]} == macs and not is_control:
        counts['frames'] += 1
        counts['marked'] += MARK in frame
counts['missed'] = int.from_bytes(tap.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8)[4:], sys.byteorder)
print(json.dumps(counts))
