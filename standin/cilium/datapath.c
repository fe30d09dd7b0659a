// Cilium's datapath for IPv4, after bpf_lxc.c, bpf_host.c and bpf_overlay.c of 1.19:
// - packets reach pods by a redirect, which skips the bridge and netfilter, and drops what is too long without ICMP
// - policies go by identities, and let the answers of known connections through
// - a pod's packets to a Service are translated before conntrack sees them
// The connection table has the name and the layout of Cilium's, because a handover writes into it. maps.ts has the other layouts too.
#include <linux/bpf.h>
#include <linux/pkt_cls.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define INLINE static __always_inline
#define MAP(name, kind, key_type, value_type) \
  struct { __uint(type, BPF_MAP_TYPE_##kind); __uint(max_entries, 16384); \
           __uint(map_flags, BPF_MAP_TYPE_##kind == BPF_MAP_TYPE_LRU_HASH ? 0 : BPF_F_NO_PREALLOC); \
           __uint(key_size, sizeof(key_type)); __uint(value_size, sizeof(value_type)); } name SEC(".maps")
#define FIND(map, type, ...) bpf_map_lookup_elem(&map, &(type){__VA_ARGS__})
// The source of a pod's packets to itself through a Service: 169.254.42.1
#define LOOPBACK bpf_htonl(0xa9fe2a01)

enum { ICMP = 1, TCP = 6, UDP = 17 };
enum { FIN = 1, SYN = 2, RST = 4, ACK = 16 };
enum { OUT = 0, IN = 1, RELATED = 2, SERVICE = 4 };
enum { RX_CLOSING = 1, TX_CLOSING = 2, CLOSED = 3, SEEN_NON_SYN = 16 };
enum { HOST = 1, WORLD = 2, REMOTE_NODE = 6 };
enum { MARK_OF_HOST = 0xc00, MARK_WITH_IDENTITY = 0xf00 };
enum { IP_HEADER = 14, IP_CHECKSUM = 24, SOURCE = 26, TARGET = 30, SOURCE_PORT = 34, TARGET_PORT = 36 };
// monitor.ts has their words.
enum { TO_ENDPOINT, TO_OVERLAY, TO_STACK, INVALID_SOURCE, POLICY_DENIED, NO_FIRST_FRAGMENT, NO_BACKEND, UNROUTABLE };
enum { NEW, ESTABLISHED, REPLY };

struct tuple { __u32 client, server; __u16 server_port, client_port; __u8 protocol, kind; } __attribute__((packed));
struct entry {
  __u64 unused, backend, packets, bytes;
  __u32 lifetime;
  __u16 flags, service, nat_port;
  __u8 seen[2];
  __u32 identity, reported[2];
};
struct node { __u32 host_index, tunnel_index, marks_identity; __u8 host_mac[6], pad[2]; };
struct endpoint { __u32 index, id, identity; __u8 mac[6], host_mac[6]; };
struct prefix { __u32 bits, address; };
struct owner { __u32 identity, node; };
struct allowance { __u32 bits, endpoint, identity; __u8 is_egress, protocol; __u16 port; };
struct slot { __u32 address; __u16 port, number; __u32 protocol; };
struct service { __u32 backend; __u16 count, id; };
struct end { __u32 address; __u16 port, protocol; };
struct datagram { __u32 source, target; __u16 id, protocol; };
// Also the event that the monitor gets.
struct packet {
  __u32 source, target, origin, source_identity, target_identity, endpoint, index;
  __u16 source_port, target_port;
  // `flags` of ICMP: its type.
  __u8 protocol, flags, has_ports, event, state, is_news, pad[2];
};
struct ip { __u8 before_id[4]; __u16 id, fragment; __u8 ttl, protocol, checksum[2]; __u32 source, target; };
struct arp { __u8 macs[12], head[9], operation, mac[6]; __u32 address; __u8 asked_mac[6]; __u32 asked; } __attribute__((packed));

MAP(cilium_ct4_global, LRU_HASH, struct tuple, struct entry);
MAP(cilium_ct_any4_global, LRU_HASH, struct tuple, struct entry);
MAP(cilium_ipv4_frag_datagrams, LRU_HASH, struct datagram, __u32);
MAP(cilium_runtime_config, HASH, __u32, struct node);
MAP(cilium_lxc, HASH, __u32, struct endpoint);
MAP(cilium_ipcache, LPM_TRIE, struct prefix, struct owner);
MAP(cilium_policy, LPM_TRIE, struct allowance, __u32);
MAP(cilium_lb4_services, HASH, struct slot, struct service);
MAP(cilium_lb4_backends, HASH, __u32, struct end);
MAP(cilium_lb4_reverse_nat, HASH, __u16, struct end);
struct { __uint(type, BPF_MAP_TYPE_PERF_EVENT_ARRAY); __uint(key_size, 4); __uint(value_size, 4); } cilium_events SEC(".maps");

INLINE struct endpoint *endpoint_at(__u32 address) { return bpf_map_lookup_elem(&cilium_lxc, &address); }
INLINE struct owner *owner_of(__u32 address) { return FIND(cilium_ipcache, struct prefix, 32, address); }

INLINE void tell(struct __sk_buff *skb, struct packet *p, __u8 event) {
  p->event = event;
  if (p->is_news || event >= INVALID_SOURCE) bpf_perf_event_output(skb, &cilium_events, BPF_F_CURRENT_CPU, p, sizeof *p);
}
INLINE int drop(struct __sk_buff *skb, struct packet *p, __u8 reason) { tell(skb, p, reason); return TC_ACT_SHOT; }

// False: drop it. Only the first fragment of a datagram has its ports.
INLINE int parse(struct __sk_buff *skb, struct packet *p) {
  struct ip ip;
  if (skb->protocol != bpf_htons(0x0800) || bpf_skb_load_bytes(skb, IP_HEADER, &ip, sizeof ip)) return 0;
  p->source = p->origin = ip.source, p->target = ip.target, p->protocol = ip.protocol;
  struct datagram datagram = {ip.source, ip.target, ip.id, ip.protocol};
  if (ip.fragment & bpf_htons(0x1fff)) {
    __u16 *ports = bpf_map_lookup_elem(&cilium_ipv4_frag_datagrams, &datagram);
    if (ports) p->source_port = ports[0], p->target_port = ports[1];
    else tell(skb, p, NO_FIRST_FRAGMENT);
    return ports != 0;
  }
  p->has_ports = 1;
  if (ip.protocol == ICMP) {
    bpf_skb_load_bytes(skb, SOURCE_PORT, &p->flags, 1);
    if (p->flags == 8) bpf_skb_load_bytes(skb, SOURCE_PORT + 4, &p->source_port, 2);
    if (p->flags == 0) bpf_skb_load_bytes(skb, SOURCE_PORT + 4, &p->target_port, 2);
    return 1;
  }
  bpf_skb_load_bytes(skb, SOURCE_PORT, &p->source_port, 4);
  if (ip.protocol == TCP) bpf_skb_load_bytes(skb, SOURCE_PORT + 13, &p->flags, 1);
  if (ip.fragment & bpf_htons(0x2000)) bpf_map_update_elem(&cilium_ipv4_frag_datagrams, &datagram, &p->source_port, BPF_ANY);
  return 1;
}

INLINE void rewrite(struct __sk_buff *skb, struct packet *p, int is_source, __u32 address, __u16 port) {
  __u32 *old_address = is_source ? &p->source : &p->target;
  __u16 *old_port = is_source ? &p->source_port : &p->target_port;
  bpf_l3_csum_replace(skb, IP_CHECKSUM, *old_address, address, 4);
  bpf_skb_store_bytes(skb, is_source ? SOURCE : TARGET, &address, 4, 0);
  if (p->has_ports) {
    int checksum = SOURCE_PORT + (p->protocol == TCP ? 16 : 6), optional = p->protocol == UDP ? BPF_F_MARK_MANGLED_0 : 0;
    bpf_l4_csum_replace(skb, checksum, *old_address, address, optional | BPF_F_PSEUDO_HDR | 4);
    bpf_l4_csum_replace(skb, checksum, *old_port, port, optional | 2);
    bpf_skb_store_bytes(skb, is_source ? SOURCE_PORT : TARGET_PORT, &port, 2, 0);
  }
  *old_address = address, *old_port = port;
}

INLINE void *table_of(struct tuple *key) { return key->protocol == TCP ? (void *)&cilium_ct4_global : &cilium_ct_any4_global; }
INLINE struct tuple forth(struct packet *p, __u8 kind) {
  return (struct tuple){p->source, p->target, p->target_port, p->source_port, p->protocol, kind};
}
INLINE int begins(struct packet *p) { return p->protocol == TCP && (p->flags & (SYN | ACK)) == SYN; }

// The monitor hears of new flags, and of each direction every 5 s.
INLINE void note(struct entry *entry, struct packet *p, int is_received) {
  __u32 now = bpf_ktime_get_ns() / 1000000000;
  __u8 flags = p->protocol == TCP ? p->flags : 0;
  p->is_news = (flags & ~entry->seen[is_received]) || now - entry->reported[is_received] >= 5;
  if (p->is_news) entry->reported[is_received] = now;
  entry->seen[is_received] |= flags;
  if (flags && !(flags & SYN)) entry->flags |= SEEN_NON_SYN;
  if (flags & RST) entry->flags |= CLOSED;
  if (flags & FIN) entry->flags |= is_received ? RX_CLOSING : TX_CLOSING;
  entry->lifetime = now + ((entry->flags & CLOSED) == CLOSED ? 10 : entry->flags & SEEN_NON_SYN ? 8000 : 60);
}

// The entry of the connection that this packet answers.
INLINE struct entry *answered(struct packet *p, __u8 kind) {
  int is_error = p->protocol == ICMP && (p->flags == 3 || p->flags == 11);
  struct tuple key = {p->target, p->source, p->source_port, p->target_port, p->protocol, is_error ? kind | RELATED : kind};
  struct entry *entry = bpf_map_lookup_elem(table_of(&key), &key);
  if (!entry || (begins(p) && entry->flags & CLOSED)) return 0;
  note(entry, p, kind == OUT);
  p->state = REPLY;
  return entry;
}

// Finds or makes the entry of a client's packet.
INLINE struct entry *track(struct packet *p, struct tuple key, __u16 service) {
  struct entry *entry = bpf_map_lookup_elem(table_of(&key), &key);
  p->state = entry && !(begins(p) && entry->flags & CLOSED) ? ESTABLISHED : NEW;
  if (p->state == NEW) {
    struct entry fresh = {.service = service};
    struct tuple related = {key.client, key.server, 0, 0, ICMP, key.kind | RELATED};
    bpf_map_update_elem(table_of(&key), &key, &fresh, BPF_ANY);
    fresh.service = 0;
    bpf_map_update_elem(&cilium_ct_any4_global, &related, &fresh, BPF_ANY);
    entry = bpf_map_lookup_elem(table_of(&key), &key);
  }
  if (entry) note(entry, p, key.kind == IN);
  return entry;
}

INLINE int is_allowed(struct packet *p, __u32 endpoint, __u8 is_egress, __u32 peer) {
  struct allowance key = {96, endpoint, peer, is_egress, p->protocol, p->target_port};
  if (bpf_map_lookup_elem(&cilium_policy, &key)) return 1;
  key.identity = 0;
  return bpf_map_lookup_elem(&cilium_policy, &key) != 0;
}

INLINE int to_pod(struct __sk_buff *skb, struct packet *p, struct endpoint *pod, int is_from_itself) {
  p->target_identity = pod->identity, p->endpoint = pod->id, p->index = pod->index, p->origin = p->source;
  struct entry *asked = answered(p, OUT);
  if (asked) {
    struct end *service = FIND(cilium_lb4_reverse_nat, __u16, asked->service);
    if (service) rewrite(skb, p, 1, service->address, service->port);
  } else if (is_from_itself) rewrite(skb, p, 1, LOOPBACK, p->source_port);
  else if (is_allowed(p, pod->id, 0, p->source_identity)) track(p, forth(p, IN), 0);
  else return drop(skb, p, POLICY_DENIED);
  tell(skb, p, TO_ENDPOINT);
  bpf_skb_store_bytes(skb, 0, pod->mac, 12, 0);
  return bpf_redirect(pod->index, 0);
}

// The tunnel's identifier is the sender's identity.
INLINE int to_node(struct __sk_buff *skb, struct packet *p, struct node *node, __u32 address) {
  __u32 identity = p->source_identity == HOST ? REMOTE_NODE : p->source_identity >> 24 ? WORLD : p->source_identity;
  struct bpf_tunnel_key key = {.tunnel_id = identity, .remote_ipv4 = bpf_ntohl(address), .tunnel_ttl = 64};
  p->index = node->tunnel_index;
  tell(skb, p, TO_OVERLAY);
  bpf_skb_set_tunnel_key(skb, &key, sizeof key, BPF_F_ZERO_CSUM_TX);
  return bpf_redirect(node->tunnel_index, 0);
}

INLINE int answer_arp(struct __sk_buff *skb) {
  struct arp arp;
  if (bpf_skb_load_bytes(skb, 0, &arp, sizeof arp) || arp.operation != 1 || arp.asked == arp.address) return TC_ACT_OK;
  __u32 address = arp.address;
  struct endpoint *pod = endpoint_at(address);
  if (!pod) return TC_ACT_SHOT;
  __builtin_memcpy(arp.macs, pod->mac, 12);
  __builtin_memcpy(arp.asked_mac, pod->mac, 6);
  __builtin_memcpy(arp.mac, pod->host_mac, 6);
  arp.operation = 2, arp.address = arp.asked, arp.asked = address;
  bpf_skb_store_bytes(skb, 0, &arp, sizeof arp, 0);
  return bpf_redirect(skb->ifindex, 0);
}

// A connection keeps its backend for as long as that exists. False: there is none.
INLINE int balance(struct __sk_buff *skb, struct packet *p, struct service *service) {
  struct tuple key = {p->target, p->source, p->source_port, p->target_port, p->protocol, SERVICE};
  struct entry *entry = track(p, key, service->id);
  if (!entry) return 0;
  // This entry sees only the client's packets.
  if (entry->flags & CLOSED) entry->flags |= CLOSED;
  struct end *backend = FIND(cilium_lb4_backends, __u32, entry->backend);
  if (!backend) {
    __u16 number = 1 + bpf_get_prandom_u32() % service->count;
    struct service *slot = FIND(cilium_lb4_services, struct slot, p->target, p->target_port, number, p->protocol);
    if (!slot) return 0;
    entry->backend = slot->backend;
    backend = bpf_map_lookup_elem(&cilium_lb4_backends, &slot->backend);
  }
  if (backend) rewrite(skb, p, 0, backend->address, backend->port);
  return backend != 0;
}

SEC("tc") int cil_from_container(struct __sk_buff *skb) {
  struct packet p = {};
  if (skb->protocol == bpf_htons(0x0806)) return answer_arp(skb);
  struct node *node = FIND(cilium_runtime_config, __u32, 0);
  if (!node || !parse(skb, &p)) return TC_ACT_SHOT;
  // Cilium has a program for each pod. This one serves all, and a dry run gives it the index of `lo`.
  struct endpoint *own = endpoint_at(p.source);
  if (!own || (own->index != skb->ifindex && skb->ifindex != 1)) return drop(skb, &p, INVALID_SOURCE);
  p.source_identity = own->identity;

  int is_to_itself = p.target == LOOPBACK;
  if (is_to_itself) rewrite(skb, &p, 0, p.source, p.target_port);
  struct service *service = FIND(cilium_lb4_services, struct slot, p.target, p.target_port, 0, p.protocol);
  __u16 id = service && service->count ? service->id : 0;
  if (id && !balance(skb, &p, service)) return drop(skb, &p, NO_BACKEND);
  if (id && p.target == p.source) is_to_itself = 1;

  struct owner *owner = owner_of(p.target);
  p.target_identity = owner ? owner->identity : WORLD;
  if (is_to_itself ? id != 0 : !answered(&p, IN)) {
    if (!is_to_itself && !is_allowed(&p, own->id, 1, p.target_identity)) return drop(skb, &p, POLICY_DENIED);
    track(&p, forth(&p, OUT), id);
  }
  struct endpoint *pod = endpoint_at(p.target);
  if (pod) return to_pod(skb, &p, pod, is_to_itself);
  if (owner && owner->node) return to_node(skb, &p, node, owner->node);
  // The low half of the identity stands uppermost, where kube-router has its own bits.
  if (node->marks_identity) skb->mark = own->identity << 16 | (own->identity >> 16 & 0xff) | MARK_WITH_IDENTITY;
  tell(skb, &p, TO_STACK);
  return TC_ACT_OK;
}

SEC("tc") int cil_from_host(struct __sk_buff *skb) {
  struct packet p = {};
  struct node *node = FIND(cilium_runtime_config, __u32, 0);
  if (!node || !parse(skb, &p)) return TC_ACT_SHOT;
  // Only the mark tells the node's own packets from those that it has masqueraded.
  struct owner *owner = owner_of(p.source);
  if ((skb->mark & 0xf00) == MARK_OF_HOST) p.source_identity = HOST;
  else if ((skb->mark & 0xf00) == MARK_WITH_IDENTITY) p.source_identity = (skb->mark & 0xff) << 16 | skb->mark >> 16;
  else p.source_identity = owner && owner->identity != HOST ? owner->identity : WORLD;
  skb->mark = 0;
  struct endpoint *pod = endpoint_at(p.target);
  if (pod) return to_pod(skb, &p, pod, 0);
  owner = owner_of(p.target);
  return owner && owner->node ? to_node(skb, &p, node, owner->node) : drop(skb, &p, UNROUTABLE);
}

SEC("tc") int cil_from_overlay(struct __sk_buff *skb) {
  struct packet p = {};
  struct bpf_tunnel_key key = {};
  struct node *node = FIND(cilium_runtime_config, __u32, 0);
  if (!node || bpf_skb_get_tunnel_key(skb, &key, sizeof key, 0) || !parse(skb, &p)) return TC_ACT_SHOT;
  p.source_identity = key.tunnel_id;
  struct endpoint *pod = endpoint_at(p.target);
  if (pod) return to_pod(skb, &p, pod, 0);
  bpf_skb_store_bytes(skb, 0, node->host_mac, 6, 0);
  return bpf_redirect(node->host_index, BPF_F_INGRESS);
}

// The kernel gives bpf_perf_event_output only to programs that name a licence compatible with its own.
char licence[] SEC("license") = "Dual BSD/GPL";
