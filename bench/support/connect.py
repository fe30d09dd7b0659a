"""For ../in-place/trial.ts: short TCP connections between pods, each with a question and an answer. FLOWS RATE NAMESPACE_FILE=ADDRESS..."""
import ctypes, itertools, os, socket, sys, time

flows, rate = map(int, sys.argv[1:3])
pods = [(os.open(file, os.O_RDONLY), address) for file, address in (one.split('=') for one in sys.argv[3:])]
pairs = list(itertools.permutations(pods, 2))
ports = range(7000, 7000 + flows // len(pairs))
libc = ctypes.CDLL(None)


def socket_in(namespace):
    libc.setns(namespace, 0)
    return socket.socket()


servers = {}
for (namespace, address), port in itertools.product(pods, ports):
    servers[address, port] = server = socket_in(namespace)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((address, port))
    server.listen()

began = time.monotonic()
for count, (((namespace, _), (_, address)), port) in enumerate(itertools.cycle(itertools.product(pairs, ports))):
    time.sleep(max(0, began + count / rate - time.monotonic()))
    with socket_in(namespace) as client:
        client.connect((address, port))
        with servers[address, port].accept()[0] as peer:
            client.send(b'?')
            peer.send(peer.recv(1))
            client.recv(1)
