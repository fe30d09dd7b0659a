// Stands in for Cilium's datapath, as far as a handover depends on it:
// - packets reach pods by a redirect, which skips the bridge and netfilter, and drops what is too long without ICMP
// - a pod accepts TCP on port 8080, from its node if the packet has the node's mark, and on connections that the table knows
// - one Service is translated before conntrack sees it
// The table has the name and the layout of Cilium's (ipv4_ct_tuple and ct_entry of 1.19), because the handover writes into it.
#include <linux/bpf.h>
#include <linux/pkt_cls.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define INLINE static __always_inline
#define MAP(name, key_type, value_type) \
  struct { __uint(type, BPF_MAP_TYPE_HASH); __uint(max_entries, 1024); \
           __uint(key_size, sizeof(key_type)); __uint(value_size, sizeof(value_type)); } name SEC(".maps")

enum { OUT = 0, IN = 1, SERVICE = 4 };
enum { TCP = 6, OPEN_PORT = 8080, SERVICE_ID = 7, BACKEND_OF_NEW_CONNECTIONS = 2 };
enum { IP_CHECKSUM = 24, SOURCE = 26, TARGET = 30, SOURCE_PORT = 34, TARGET_PORT = 36, TCP_CHECKSUM = 50 };

struct tuple { __u32 client, server; __u16 server_port, client_port; __u8 protocol, kind; } __attribute__((packed));
struct entry {
  __u64 unused, backend, packets, bytes;
  __u32 lifetime;
  __u16 flags, service, nat_port;
  __u8 sent_flags, received_flags;
  __u32 identity, reports[2];
};
struct link { __u32 index; __u8 mac[6], host_mac[6]; };
struct tunnel { __u32 index, node; };
struct end { __u32 address; __u16 port; } __attribute__((packed));
struct packet {
  __u8 macs[12];
  __u16 type;
  __u8 before_protocol[9], protocol, checksum[2];
  __u32 source, target;
  __u16 source_port, target_port;
} __attribute__((packed));
struct arp { __u8 macs[12], head[9], operation, mac[6]; __u32 address; __u8 asked_mac[6]; __u32 asked; } __attribute__((packed));

MAP(cilium_ct4_global, struct tuple, struct entry);
MAP(links, __u32, struct link);     // by a pod's address; 0: cilium_host
MAP(tunnels, __u32, struct tunnel); // by another node's /24
MAP(ends, __u32, struct end);       // by a backend's id; 0: the Service

INLINE struct tuple forth(struct packet *p, __u8 kind) {
  return (struct tuple){p->source, p->target, p->target_port, p->source_port, TCP, kind};
}
INLINE struct entry *answered(struct packet *p, __u8 kind) {
  struct tuple key = {p->target, p->source, p->source_port, p->target_port, TCP, kind};
  return bpf_map_lookup_elem(&cilium_ct4_global, &key);
}
INLINE void track(struct tuple key, __u16 service, __u64 backend) {
  struct entry entry = {.backend = backend, .service = service, .sent_flags = 0x1a, .received_flags = 0x1a};
  bpf_map_update_elem(&cilium_ct4_global, &key, &entry, BPF_NOEXIST);
}
INLINE struct end *end_of(__u32 id) { return bpf_map_lookup_elem(&ends, &id); }
INLINE struct link *link_of(__u32 address) { return bpf_map_lookup_elem(&links, &address); }

INLINE void rewrite(struct __sk_buff *skb, int address_at, int port_at, struct end old, struct end new) {
  bpf_l3_csum_replace(skb, IP_CHECKSUM, old.address, new.address, 4);
  bpf_l4_csum_replace(skb, TCP_CHECKSUM, old.address, new.address, BPF_F_PSEUDO_HDR | 4);
  bpf_l4_csum_replace(skb, TCP_CHECKSUM, old.port, new.port, 2);
  bpf_skb_store_bytes(skb, address_at, &new, 4, 0);
  bpf_skb_store_bytes(skb, port_at, (char *)&new + 4, 2, 0);
}

INLINE int to_pod(struct __sk_buff *skb, struct packet *p, struct link *link, int is_from_node) {
  if (p->protocol == TCP) {
    struct entry *asked = answered(p, OUT);
    struct end *service = end_of(0);
    if (!asked && !is_from_node && p->target_port != bpf_htons(OPEN_PORT)) return TC_ACT_SHOT;
    if (!asked) track(forth(p, IN), 0, 0);
    else if (asked->service == bpf_htons(SERVICE_ID) && service)
      rewrite(skb, SOURCE, SOURCE_PORT, (struct end){p->source, p->source_port}, *service);
  }
  bpf_skb_store_bytes(skb, 0, link->mac, 12, 0);
  return bpf_redirect(link->index, 0);
}

INLINE int route(struct __sk_buff *skb, struct packet *p, int is_from_node, int otherwise) {
  struct link *link = link_of(p->target);
  if (link) return to_pod(skb, p, link, is_from_node);
  __u32 range = p->target & bpf_htonl(0xffffff00);
  struct tunnel *tunnel = bpf_map_lookup_elem(&tunnels, &range);
  if (!tunnel) return otherwise;
  struct bpf_tunnel_key key = {.tunnel_id = 2, .remote_ipv4 = bpf_ntohl(tunnel->node), .tunnel_ttl = 64};
  bpf_skb_set_tunnel_key(skb, &key, sizeof key, BPF_F_ZERO_CSUM_TX);
  return bpf_redirect(tunnel->index, 0);
}

INLINE int is_ip(struct __sk_buff *skb, struct packet *p) {
  return bpf_skb_load_bytes(skb, 0, p, sizeof *p) == 0 && p->type == bpf_htons(0x0800);
}

INLINE int answer_arp(struct __sk_buff *skb) {
  struct arp arp;
  if (bpf_skb_load_bytes(skb, 0, &arp, sizeof arp) || arp.operation != 1 || arp.asked == arp.address) return TC_ACT_OK;
  __u32 pod = arp.address;
  struct link *link = link_of(pod);
  if (!link) return TC_ACT_SHOT;
  __builtin_memcpy(arp.macs, link->mac, 12);
  __builtin_memcpy(arp.asked_mac, link->mac, 6);
  __builtin_memcpy(arp.mac, link->host_mac, 6);
  arp.operation = 2, arp.address = arp.asked, arp.asked = pod;
  bpf_skb_store_bytes(skb, 0, &arp, sizeof arp, 0);
  return bpf_redirect(skb->ifindex, 0);
}

SEC("tc") int cil_from_container(struct __sk_buff *skb) {
  struct packet p __attribute__((aligned(8)));
  if (skb->protocol == bpf_htons(0x0806)) return answer_arp(skb);
  if (!is_ip(skb, &p)) return TC_ACT_SHOT;
  struct link *own = link_of(p.source);
  if (!own || own->index != skb->ifindex) return TC_ACT_SHOT;
  if (p.protocol == TCP && !answered(&p, IN)) {
    struct end *service = end_of(0);
    __u16 id = 0;
    if (service && service->address == p.target && service->port == p.target_port) {
      struct tuple key = {p.target, p.source, p.source_port, p.target_port, TCP, SERVICE};
      id = bpf_htons(SERVICE_ID);
      track(key, id, BACKEND_OF_NEW_CONNECTIONS);
      struct entry *entry = bpf_map_lookup_elem(&cilium_ct4_global, &key);
      struct end *backend = entry ? end_of(entry->backend) : 0;
      if (!backend) return TC_ACT_SHOT;
      rewrite(skb, TARGET, TARGET_PORT, *service, *backend);
      p.target = backend->address, p.target_port = backend->port;
    }
    track(forth(&p, OUT), id, 0);
  }
  return route(skb, &p, 0, TC_ACT_OK);
}

SEC("tc") int cil_from_host(struct __sk_buff *skb) {
  struct packet p __attribute__((aligned(8)));
  return is_ip(skb, &p) ? route(skb, &p, (skb->mark & 0xf00) == 0xc00, TC_ACT_SHOT) : TC_ACT_SHOT;
}

SEC("tc") int cil_from_overlay(struct __sk_buff *skb) {
  struct packet p __attribute__((aligned(8)));
  if (!is_ip(skb, &p)) return TC_ACT_SHOT;
  struct link *link = link_of(p.target), *host = link_of(0);
  if (link) return to_pod(skb, &p, link, 0);
  if (!host) return TC_ACT_SHOT;
  bpf_skb_store_bytes(skb, 0, host->mac, 12, 0);
  return bpf_redirect(host->index, BPF_F_INGRESS);
}
