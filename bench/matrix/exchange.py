"""
Makes each exchange once, and holds both of its ends: a socket stays in the network namespace and cgroup in which it was made.

Input: {"places": {NAME: PLACE}, "exchanges": [EXCHANGE], "waitMs": N}. Output: [RESULT], in the same order. exchange.ts has the types.
Nothing is sent twice, but a datagram for which ICMP said "fragmentation needed". The result says so.
"""
import ctypes, errno, ipaddress, json, os, resource, select, socket, struct, sys, time

sys.dont_write_bytecode = True
sys.path.append(os.path.join(os.path.dirname(__file__), '../support'))
from cgroups import cgroup_in, join_cgroup

CLONE_NEWNET, IP_RECVERR, IPV6_RECVERR = 0x40000000, 11, 25
SOL_NETLINK, NETLINK_GET_STRICT_CHK, NLMSG_DONE, DUMP = 270, 12, 3, 0x301
RTM_NEWROUTE, RTM_DELROUTE, RTM_GETROUTE, RTM_F_CLONED = 24, 25, 26, 0x200
WANTED = json.load(sys.stdin)
IS_IPV6 = any(':' in place['address'] for place in WANTED['places'].values())
# A raw socket of IPv6 gets no IP header.
ECHO_REQUEST, ECHO_REPLY, ICMP_AT = (128, 129, 0) if IS_IPV6 else (8, 0, 20)
HEADER = struct.Struct('!8sI')
# Tells the messages of this process from all others, also from late ones of an earlier recording.
TOKEN = os.urandom(8)
TOTAL_RETRANSMITS_AT = 100  # in struct tcp_info
# One for each link that is narrower than the last, in both directions.
MOST_RESENDS = 4
KINDS = {
    'TCP': (socket.SOCK_STREAM, 0),
    'UDP': (socket.SOCK_DGRAM, 0),
    'DNS': (socket.SOCK_DGRAM, 0),
    'ICMP': (socket.SOCK_RAW, socket.IPPROTO_ICMPV6 if IS_IPV6 else socket.IPPROTO_ICMP),
}

libc = ctypes.CDLL(None, use_errno=True)
poller = select.epoll()
handlers, exchanges = {}, []


def watch(sock, handler, events=select.EPOLLIN):
    (poller.modify if sock.fileno() in handlers else poller.register)(sock, events | select.EPOLLET)
    handlers[sock.fileno()] = handler


def close(sock):
    handlers.pop(sock.fileno(), None)
    sock.close()


def handle_events(wait_s=0):
    """Until nothing is ready, so that an answer is never late only because this process was."""
    while events := poller.poll(wait_s):
        for descriptor, _ in events:
            if descriptor in handlers:
                handlers[descriptor]()
        wait_s = 0


def enter(place):
    with open(place['namespace']) as namespace:
        if libc.setns(namespace.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), f"cannot enter {place['namespace']}")
    join_cgroup(cgroup_in(place['cgroups']) if 'cgroups' in place else OWN_CGROUP)


def new_socket(protocol, address):
    kind, number = KINDS[protocol]
    sock = socket.socket(socket.AF_INET6 if ':' in address else socket.AF_INET, kind | socket.SOCK_NONBLOCK, number)
    if protocol == 'TCP':
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    elif ':' in address:
        sock.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVERR, 1)
    else:
        sock.setsockopt(socket.IPPROTO_IP, IP_RECVERR, 1)
    return sock


def datagrams(sock):
    """(data, peer, is_too_big) of all that has come. For "fragmentation needed", `data` is the start of what was sent."""
    while True:
        try:
            data, [(_, _, error)], _, peer = sock.recvmsg(65536, 512, socket.MSG_ERRQUEUE)
            if struct.unpack_from('I', error)[0] == errno.EMSGSIZE:
                yield data, peer, True
        except BlockingIOError:
            try:
                yield *sock.recvfrom(65536), False
            except BlockingIOError:
                return
            except OSError:
                pass  # The queue of errors has it.


def stream(sock):
    """All that has come, and whether the connection has ended."""
    data = b''
    try:
        while more := sock.recv(65536):
            data += more
    except BlockingIOError:
        return data, False
    except OSError:
        pass
    return data, True


def send(sock, data, *peer):
    try:
        sock.sendto(data, *peer) if peer else sock.send(data)
    except OSError:
        pass  # A rule of the sender's own node has dropped it.


def exchange_of(request):
    """None: no request of ours, or not yet all of it."""
    if len(request) < HEADER.size or not request.startswith(TOKEN):
        return None
    exchange = exchanges[HEADER.unpack_from(request)[1]]
    return exchange if request == exchange.request else None


class Server:
    """Answers on each port of a place. The kernel answers pings; here they are only noted."""

    def __init__(self, name, place):
        self.name, self.asked_by = name, {}
        for port in place['ports']:
            self.bound('TCP', (place['address'], port), self.accept).listen(1024)
            self.bound('UDP', (place['address'], port), self.answer_datagrams)
        self.bound('ICMP', (place['address'], 0), self.note_pings)
        if group := place.get('group'):
            self.join(self.bound('UDP', (group, place['ports'][0]), self.answer_datagrams), group)

    def join(self, sock, group):
        option = (socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP) if IS_IPV6 else (socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP)
        sock.setsockopt(*option, ipaddress.ip_address(group).packed + bytes(4))

    def bound(self, protocol, address, handler):
        sock = new_socket(protocol, address[0])
        sock.bind(address)
        watch(sock, lambda: handler(sock))
        return sock

    def note(self, request, peer):
        if exchange := exchange_of(request):
            exchange.result.update(server=self.name, source=peer[0], sourcePort=peer[1])
        return exchange

    def accept(self, listener):
        while True:
            try:
                sock, peer = listener.accept()
            except BlockingIOError:
                return
            sock.setblocking(False)
            watch(sock, lambda sock=sock, peer=peer, got=bytearray(): self.answer_stream(sock, peer, got))

    def answer_stream(self, sock, peer, got):
        data, has_ended = stream(sock)
        got += data
        if data and (exchange := self.note(bytes(got), peer)):
            send(sock, exchange.answer)
        if has_ended:
            close(sock)

    def answer_datagrams(self, sock):
        for data, peer, is_too_big in datagrams(sock):
            if is_too_big:
                exchange = self.asked_by.get((sock, peer))
                if exchange and exchange.may_resend():
                    send(sock, exchange.answer, peer)
            elif exchange := self.note(data, peer):
                self.asked_by[sock, peer] = exchange
                send(sock, exchange.answer, peer)

    def note_pings(self, sock):
        for packet, peer, is_too_big in datagrams(sock):
            if not is_too_big and packet[ICMP_AT] == ECHO_REQUEST:
                self.note(packet[ICMP_AT + 8 :], peer)


class Exchange:
    def __init__(self, number, spec):
        self.spec, self.resends, self.result = spec, 0, {'isAnswered': False}
        header = HEADER.pack(TOKEN, number)
        self.request, self.answer = header.ljust(spec['requestBytes'], b'?'), header.ljust(spec['answerBytes'], b'!')

    def open(self):
        self.sock = new_socket(self.spec['protocol'], self.spec['address'])
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, self.spec['mark'])

    def connect(self):
        try:
            self.sock.bind(('', self.spec['sourcePort']))
        except OSError as error:
            # A program of the node has that port. The kernel chooses another.
            if error.errno != errno.EADDRINUSE:
                raise
        return self.sock.connect_ex((self.spec['address'], 0 if self.spec['protocol'] == 'ICMP' else self.spec['port'])) in (0, errno.EINPROGRESS)

    def may_resend(self):
        self.result['wasTooBig'] = True
        self.resends += 1
        return self.resends <= MOST_RESENDS

    def end(self, is_answered):
        self.result['isAnswered'] = is_answered
        close(self.sock)


class Stream(Exchange):
    def start(self):
        self.got = b''
        if not self.connect():
            return self.end(False)
        watch(self.sock, self.ask, select.EPOLLOUT)

    def ask(self):
        if self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) != 0:
            return self.end(False)
        info = self.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TOTAL_RETRANSMITS_AT + 4)
        self.result['handshake'] = 'repeated' if struct.unpack_from('I', info, TOTAL_RETRANSMITS_AT)[0] else 'at once'
        watch(self.sock, self.read)
        send(self.sock, self.request)

    def read(self):
        data, has_ended = stream(self.sock)
        self.got += data
        if has_ended or self.got == self.answer:
            self.end(self.got == self.answer)


class Datagram(Exchange):
    def start(self):
        if not self.connect():
            return self.end(False)
        # A raw socket has a copy of every ICMP packet since it was made.
        list(datagrams(self.sock))
        watch(self.sock, self.read)
        send(self.sock, self.packet())

    def read(self):
        for data, _, is_too_big in datagrams(self.sock):
            if not is_too_big and self.is_answer(data):
                return self.end(True)
            if is_too_big and self.packet()[4:8] == data[4:8] and self.may_resend():
                send(self.sock, self.packet())

    def packet(self):
        return self.request

    def is_answer(self, data):
        return data == self.answer


class ToGroup(Datagram):
    """The answer comes from a member's own address, so the socket is not connected."""

    def start(self):
        watch(self.sock, self.read)
        send(self.sock, self.request, (self.spec['address'], self.spec['port']))


class Ping(Datagram):
    def packet(self):
        rest = struct.pack('!HH', self.spec['sourcePort'], 1) + self.request
        total = (ECHO_REQUEST << 8) + sum(struct.unpack(f'!{len(rest) // 2}H', rest))
        return struct.pack('!BBH', ECHO_REQUEST, 0, -total % 0xFFFF) + rest

    def is_answer(self, packet):
        return packet[ICMP_AT] == ECHO_REPLY and packet[ICMP_AT + 8 :] == self.request


class Lookup(Datagram):
    def packet(self):
        labels = b''.join(bytes([len(label)]) + label.encode() for label in self.spec['name'].split('.'))
        return b'id\1\0\0\1\0\0\0\0\0\0' + labels + struct.pack('!BHH', 0, 28 if IS_IPV6 else 1, 1)

    def is_answer(self, data):
        if data[6:8] == b'\0\1':
            self.result['found'] = socket.inet_ntop(socket.AF_INET6, data[-16:]) if IS_IPV6 else socket.inet_ntoa(data[-4:])
        return True


def mtu_forgetter():
    """For the namespace that this process is in. IPv6 has no file for it: each learnt route is listed and deleted."""
    if not IS_IPV6:
        flush = os.open('/proc/sys/net/ipv4/route/flush', os.O_WRONLY)
        return lambda: os.pwrite(flush, b'1', 0)
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)
    sock.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)

    def forget():
        sock.send(struct.pack('IHHIIB7xI', 28, RTM_GETROUTE, DUMP, 0, 0, socket.AF_INET6, RTM_F_CLONED))
        learnt, data = [], b''
        while True:
            data = data or sock.recv(65536)
            length, kind = struct.unpack_from('IH', data)
            if kind == NLMSG_DONE:
                break
            if kind == RTM_NEWROUTE:
                learnt.append(data[16:length])
            data = data[length:]
        for route in learnt:
            sock.send(struct.pack('IHHII', 16 + len(route), RTM_DELROUTE, 1, 0, 0) + route)

    return forget


def main():
    kinds = {'TCP': Stream, 'UDP': Datagram, 'ICMP': Ping, 'DNS': Lookup}
    kind_of = lambda spec: ToGroup if ipaddress.ip_address(spec['address']).is_multicast else kinds[spec['protocol']]
    exchanges.extend(kind_of(spec)(number, spec) for number, spec in enumerate(WANTED['exchanges']))
    forgetters = []
    for name, place in WANTED['places'].items():
        enter(place)
        forgetters.append(mtu_forgetter())
        if place['ports']:
            Server(name, place)
        for exchange in exchanges:
            if exchange.spec['from'] == name:
                exchange.open()
    # A pod's cgroup gets little of a busy machine.
    join_cgroup(OWN_CGROUP)
    for exchange in exchanges:
        # A path's MTU that one exchange has taught a sender would hide the black hole of the next.
        for forget in forgetters:
            forget()
        exchange.start()
        # Between namespaces a packet arrives within the call that sends it. So what works has ended after this.
        handle_events()
    until = time.monotonic() + WANTED['waitMs'] / 1000
    while time.monotonic() < until and any(exchange.sock.fileno() >= 0 for exchange in exchanges):
        handle_events(0.05)
    handle_events()
    json.dump([exchange.result for exchange in exchanges], sys.stdout)


OWN_CGROUP = cgroup_in('/proc/self/cgroup')
# A probe that waits for a core measures the machine, not the network.
os.setpriority(os.PRIO_PROCESS, 0, -15)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
main()
