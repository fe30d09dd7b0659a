"""
A long cable between two tap devices: each frame comes out of the other one later. For kernels without netem.
Arguments: the delay in ms, and the names of the devices. It makes them, prints a line, and ends with its input.
"""
import collections, contextlib, fcntl, os, select, struct, sys, time

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x2, 0x1000


def tap(name):
    device = os.open('/dev/net/tun', os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack('16sH', name.encode(), IFF_TAP | IFF_NO_PI))
    return device


delay_s = int(sys.argv[1]) / 1000
one, other = map(tap, sys.argv[2:4])
opposite = {one: other, other: one}
under_way = collections.deque()
print('ready', flush=True)
while True:
    wait_s = max(0, under_way[0][0] - time.monotonic()) if under_way else None
    readable = select.select([sys.stdin, one, other], [], [], wait_s)[0]
    if sys.stdin in readable:
        break
    for device in readable:
        under_way.append((time.monotonic() + delay_s, opposite[device], os.read(device, 65536)))
    while under_way and under_way[0][0] <= time.monotonic():
        _, device, frame = under_way.popleft()
        # A device that is not up yet takes no frame.
        with contextlib.suppress(OSError):
            os.write(device, frame)
