# Asks the kernel itself for a route to each address: no program in between can misread the answer. Changes nothing.
# Arguments: how often to ask, then the addresses. Prints `netlink ADDRESS KIND`, or the name of the error as KIND.

import errno, ipaddress, socket, struct, sys
kinds = {1: "unicast", 2: "local", 3: "broadcast", 4: "anycast", 5: "multicast", 6: "blackhole", 7: "unreachable", 8: "prohibit"}
times = int(sys.argv[1])
for name in sys.argv[2:]:
    address = ipaddress.ip_address(name)
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    for number in range(times):
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0) as kernel:
            kernel.settimeout(2)
            # RTM_GETROUTE (26), NLM_F_REQUEST (1); rtmsg; RTA_DST (1): rtnetlink(7)
            body = struct.pack("BBBBBBBBI", family, address.max_prefixlen, 0, 0, 0, 0, 0, 0, 0)
            body += struct.pack("HH", 4 + len(address.packed), 1) + address.packed
            kernel.send(struct.pack("IHHII", 16 + len(body), 26, 1, number, 0) + body)
            answer = kernel.recv(65536)
        if struct.unpack_from("H", answer, 4)[0] == 2:
            code = -struct.unpack_from("i", answer, 16)[0]
            print("netlink", name, errno.errorcode.get(code, str(code)))
        else:
            print("netlink", name, kinds.get(answer[23], "other"))
