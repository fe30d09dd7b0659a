"""
Both ends of every path, in one process: a socket stays in the network namespace in which it was made.

Each line of input says all that is wanted now: {"places": {NAME: NAMESPACE_FILE}, "paths": {ID: PATH}}; paths.ts has PATH.
Each line of output is {"attempts": [[ID, START_MS, ANSWER_MS or null]], "lost": [[ID, AT_MS, WHY]], "cpuMs": N}.
When the input ends, it waits for the answers that are due, and exits.
"""
import ctypes, errno, itertools, json, os, random, resource, select, signal, socket, struct, sys, time

sys.dont_write_bytecode = True
sys.path.append(os.path.join(os.path.dirname(__file__), '../support'))
from cgroups import cgroup_in, join_cgroup

PORT, BOUND_PORT, GROUP_PORT = map(int, sys.argv[1:4])
GROUP = sys.argv[4]
EVERY_MS = 200
# Checked each round, so an attempt ends before TCP sends its SYN again: a lost packet is a failed attempt.
TIMEOUT_MS = 750
# TCP doubles its pauses: a held connection can answer long after its path is back.
LAST_WAIT_MS = 15_000
# For TCP: after an ICMP error a socket can stay ready, with nothing to read or send.
ONCE_IN, ONCE_OUT = select.EPOLLIN | select.EPOLLET, select.EPOLLOUT | select.EPOLLET
# A socket on it serves both families.
ANY = '::' if socket.has_dualstack_ipv6() else ''
CLONE_NEWNET = 0x40000000
QUESTION = b'\1\0\0\1\0\0\0\0\0\0\x0akubernetes\7default\3svc\7cluster\5local\0\0\1\0\1'

libc = ctypes.CDLL(None, use_errno=True)
poller = select.epoll()
handlers, places, paths = {}, {}, {}
attempts, lost = [], []
# Below the kernel's own choices. Cilium resets a connection when another one reaches the same pod from the same source port, with
# or without a move.
held_ports = itertools.count(random.randrange(10_000, 25_000))
began = time.time() - time.monotonic()


def now_ms():
    return round((began + time.monotonic()) * 1000)


def watch(sock, handler, events=select.EPOLLIN):
    (poller.modify if sock.fileno() in handlers else poller.register)(sock, events)
    handlers[sock.fileno()] = handler


def close(sock):
    handlers.pop(sock.fileno(), None)
    sock.close()


def start_maker(cgroup, family, kind):
    """
    Returns a channel on which sockets wait that were made in this cgroup, and in the present network namespace. A child makes them,
    because joining a cgroup takes too long for each attempt. It ends with the channel.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        try:
            os.closerange(0, theirs.fileno())
            os.closerange(theirs.fileno() + 1, resource.getrlimit(resource.RLIMIT_NOFILE)[0])
            join_cgroup(cgroup)
            while True:
                with socket.socket(family, kind) as sock:
                    socket.send_fds(theirs, [b'.'], [sock.fileno()])
        finally:
            os._exit(0)
    theirs.close()
    return ours


class Place:
    """A network namespace, with servers that send back what they get."""

    def __init__(self, file):
        self.file, self.sockets, self.makers = file, set(), {}
        self.namespace = os.open(file, os.O_RDONLY)
        for port, device in (PORT, None), (BOUND_PORT, 'eth0'):
            self.serve(socket.SOCK_STREAM, port, device, self.accept, ANY).listen(128)
        self.serve(socket.SOCK_DGRAM, PORT, None, self.echo_datagram, ANY)
        self.is_member = False

    def socket_in_cgroup(self, family, kind):
        if (family, kind) not in self.makers:
            self.makers[family, kind] = start_maker(cgroup_in(self.file.replace('ns/net', 'cgroup')), family, kind)
        _, [descriptor], _, _ = socket.recv_fds(self.makers[family, kind], 1, 1)
        sock = socket.socket(fileno=descriptor)
        sock.setblocking(False)
        return sock

    def socket(self, kind, device, address, is_in_cgroup=False):
        if libc.setns(self.namespace, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), f'cannot enter {self.file}')
        family = socket.AF_INET6 if ':' in address else socket.AF_INET
        sock = self.socket_in_cgroup(family, kind) if is_in_cgroup else socket.socket(family, kind | socket.SOCK_NONBLOCK)
        # A pod whose node has lost its power has no interface, and its attempts fail anyway.
        if device and device in (name for _, name in socket.if_nameindex()):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
        return sock

    def serve(self, kind, port, device, handler, address=''):
        sock = self.socket(kind, device, address)
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((address, port))
        self.sockets.add(sock)
        watch(sock, lambda: handler(sock))
        return sock

    def join_group(self):
        """Once, as a program does at its start: the membership belongs to the link that the pod has then."""
        if not self.is_member:
            sock = self.serve(socket.SOCK_DGRAM, GROUP_PORT, None, self.echo_datagram)
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + bytes(4))
            self.is_member = True

    def accept(self, listener):
        try:
            sock, _ = listener.accept()
        except OSError:
            return
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sockets.add(sock)
        watch(sock, lambda: self.echo(sock), ONCE_IN)

    def echo(self, sock):
        try:
            while data := sock.recv(65536):
                sock.send(data)
        except BlockingIOError:
            return
        except OSError:
            pass
        self.sockets.discard(sock)
        close(sock)

    def echo_datagram(self, sock):
        try:
            sock.sendto(*sock.recvfrom(2048))
        except OSError:
            pass  # The sender counts it.

    def leave(self):
        for sock in [*self.sockets, *self.makers.values()]:
            close(sock)
        os.close(self.namespace)


class Path:
    """`due` has the start of each attempt that has no result yet."""

    def __init__(self, id, spec):
        self.id, self.spec, self.due = id, spec, {}
        self.place, self.target = places[spec['from']], (spec['address'], spec['port'])

    def socket(self, kind):
        return self.place.socket(kind, self.spec.get('device'), self.spec['address'], self.spec.get('isInCgroup'))

    def end(self, key, is_answered):
        if key in self.due:
            attempts.append((self.id, self.due.pop(key), now_ms() if is_answered else None))

    def expire(self, at_ms):
        for key in [key for key, start_ms in self.due.items() if at_ms - start_ms >= TIMEOUT_MS]:
            self.end(key, False)


class Fresh(Path):
    """A new socket for each attempt: `connect`, `forbidden` and `dns`."""

    def attempt(self):
        is_dns = self.spec['kind'] == 'dns'
        sock = self.socket(socket.SOCK_DGRAM if is_dns else socket.SOCK_STREAM)
        self.due[sock] = now_ms()
        if sock.connect_ex(self.target) not in (0, errno.EINPROGRESS):
            return self.end(sock, False)
        watch(sock, lambda: self.ask(sock), ONCE_OUT)

    def ask(self, sock):
        try:
            sock.send(b'id' + QUESTION)
        except BlockingIOError:
            return
        except OSError:
            return self.end(sock, False)
        # The handshake alone is too much.
        if self.spec['kind'] == 'forbidden':
            return self.end(sock, True)
        watch(sock, lambda: self.read(sock), ONCE_IN)

    def read(self, sock):
        try:
            data = sock.recv(2048)
        except BlockingIOError:
            return
        except OSError:
            data = b''
        has_address = len(data) > 12 and data[3] & 15 == 0 and data[7] > 0
        self.end(sock, has_address if self.spec['kind'] == 'dns' else data == b'id' + QUESTION)

    def end(self, sock, is_answered):
        super().end(sock, is_answered)
        close(sock)

    def stop(self):
        for sock in self.due:
            close(sock)


class Flow(Path):
    """Numbered datagrams from one socket: `udp` and `multicast`."""

    def __init__(self, id, spec):
        super().__init__(id, spec)
        self.count, self.sock = 0, self.socket(socket.SOCK_DGRAM)
        watch(self.sock, self.read)

    def attempt(self):
        self.count += 1
        self.due[self.count] = now_ms()
        try:
            self.sock.sendto(struct.pack('I', self.count), self.target)
        except OSError:
            self.end(self.count, False)

    def read(self):
        try:
            self.end(struct.unpack('I', self.sock.recv(4))[0], True)
        except (OSError, struct.error):
            pass  # The attempt expires.

    def stop(self):
        close(self.sock)


class Held(Path):
    """One TCP connection, with a byte for each attempt. Once it has answered, it is never opened again."""

    def __init__(self, id, spec):
        super().__init__(id, spec)
        self.count, self.sock, self.has_answered = 0, None, False

    def attempt(self):
        if self.sock is None and not self.has_answered:
            self.sock = self.socket(socket.SOCK_STREAM)
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self.sock.bind(('', next(held_ports)))
            self.sock.connect_ex(self.target)
            watch(self.sock, self.read, ONCE_IN)
        elif self.sock is not None:
            try:
                self.sock.send(b'.')
            except BlockingIOError:
                return
            except OSError as error:
                return self.stop(error.strerror)
            self.count += 1
            self.due[self.count] = now_ms()

    def read(self):
        try:
            data = self.sock.recv(65536)
        except BlockingIOError:
            return
        except OSError as error:
            return self.stop(error.strerror)
        if not data:
            return self.stop('closed by the other end')
        self.has_answered = True
        for key in list(self.due)[: len(data)]:
            self.end(key, True)

    def expire(self, at_ms):
        pass

    def stop(self, why='its pod or node is gone'):
        if self.sock is None:
            return
        if self.has_answered:
            lost.append((self.id, next(iter(self.due.values()), now_ms()), why))
        self.due.clear()
        close(self.sock)
        self.sock = None


KINDS = {'connect': Fresh, 'forbidden': Fresh, 'dns': Fresh, 'udp': Flow, 'multicast': Flow, 'held': Held}
ever_held = set()


def arrange(wanted):
    for name in [name for name, place in places.items() if wanted['places'].get(name) != place.file]:
        places.pop(name).leave()
    for id, path in list(paths.items()):
        if wanted['paths'].get(id) != path.spec or places.get(path.spec['from']) is not path.place:
            paths.pop(id).stop()
    for name, file in wanted['places'].items():
        if name not in places:
            try:
                places[name] = Place(file)
            except OSError as error:
                # Its process has just ended, or its file was unmounted. The paths to it fail.
                if error.errno not in (errno.ENOENT, errno.EINVAL):
                    raise
    for id, spec in wanted['paths'].items():
        if spec.get('member') in places:
            places[spec['member']].join_group()
        if id not in paths and id not in ever_held and spec['from'] in places:
            paths[id] = KINDS[spec['kind']](id, spec)
            if spec['kind'] == 'held':
                ever_held.add(id)


def report():
    print(json.dumps({'attempts': attempts, 'lost': lost, 'cpuMs': round(time.process_time() * 1000)}), flush=True)
    attempts.clear()
    lost.clear()


def handle_events(wait_ms):
    """Until nothing is ready, so that an answer is never late only because this process was."""
    while events := poller.poll(max(0, wait_ms) / 1000):
        for descriptor, _ in events:
            if descriptor in handlers:
                handlers[descriptor]()
        wait_ms = 0


def main():
    unread, ended_ms = b'', None

    def read_input():
        nonlocal unread, ended_ms
        data = os.read(0, 1 << 20)
        *lines, unread = (unread + data).split(b'\n')
        if lines:
            arrange(json.loads(lines[-1]))
        if not data:
            poller.unregister(0)
            ended_ms = now_ms()

    watch(sys.stdin, read_input)
    next_ms, rounds = now_ms(), 0
    while ended_ms is None or (any(path.due for path in paths.values()) and now_ms() - ended_ms < LAST_WAIT_MS):
        at_ms = now_ms()
        handle_events(next_ms - at_ms)
        if at_ms < next_ms:
            continue
        next_ms, rounds = max(next_ms + EVERY_MS, at_ms), rounds + 1
        for path in paths.values():
            path.expire(at_ms)
            if ended_ms is None:
                path.attempt()
        if rounds % 5 == 0:
            report()
    for path in paths.values():
        if isinstance(path, Held) and path.due:
            path.stop('no answer until the end')
    report()


# A probe that waits for a core measures the machine, not the network.
os.nice(-15)
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
main()
