import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import ipaddr from 'ipaddr.js'
import { describe, expect, onTestFinished, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'

const programOf = (name: string) =>
  (name === 'list-pods' ? ['cni/list-pods'] : ['host/address', `in-place/node/${name}`])
    .map((file) => shellFile(import.meta.url, `../../../src/cluster/${file}.awk`))
    .join('\n')
const linesOf = (text: string) => text.split('\n').filter(Boolean)

describe.each([
  { awk: 'mawk', first: [] },
  { awk: 'busybox', first: ['awk'] },
])('$awk', ({ awk, first }) => {
  const run = (name: string, lines: string[], variables: Record<string, string> = {}) => {
    const options = Object.entries(variables).flatMap(([key, value]) => ['-v', `${key}=${value}`])
    return linesOf(
      execFileSync(awk, [...first, ...options, programOf(name)], { input: lines.join('\n'), encoding: 'utf8' }),
    )
  }

  describe('list-pods.awk', () => {
    const id = 'a1'.repeat(32)
    const result = {
      cniVersion: '1.0.0',
      interfaces: [{ name: 'cni0' }, { name: 'vethbd8268ae' }, { name: 'eth0', sandbox: '/var/run/netns/cni-82-32a3' }],
      ips: [{ address: '10.42.1.8/24', gateway: '10.42.1.1', interface: 2 }],
    }
    /** In libcni's order. containerd hands it the pod's annotations. */
    const cached = (annotations = {}, over = {}) =>
      JSON.stringify({
        kind: 'cniCacheV1',
        containerId: id,
        config: 'e30=',
        ifName: 'eth0',
        networkName: 'cbr0',
        cniArgs: Object.entries({ K8S_POD_NAMESPACE: 'shop', K8S_POD_NAME: 'web-0.a', K8S_POD_UID: 'f0-1e' }),
        capabilityArgs: { 'io.kubernetes.cri.pod-annotations': annotations },
        result,
        ...over,
      })
    const listed = `${id} /var/run/netns/cni-82-32a3 10.42.1.8 shop web-0.a f0-1e`

    test('prints a line for each pod', () => {
      expect(run('list-pods', [cached(), cached({}, { containerId: 'b2' })])).toEqual([
        listed,
        listed.replace(id, 'b2'),
      ])
    })

    test('prints both addresses of a dual-stack pod, IPv4 first', () => {
      const ips = [{ address: 'fd00:42:0:1::8/64', gateway: 'fd00:42:0:1::1' }, ...result.ips]
      expect(run('list-pods', [cached({}, { result: { ...result, ips } })])).toEqual([
        listed.replace('10.42.1.8', '10.42.1.8,fd00:42:0:1::8'),
      ])
    })

    test("a pod's annotations can't give it another address, namespace or name", () => {
      const other = { sandbox: '/proc/1/ns/net', address: '10.42.1.99/24' }
      const forged = [
        { ...other, containerId: 'b2', result: '{' },
        { note: `"},"result":${JSON.stringify(other)}`, args: '["K8S_POD_NAMESPACE","kube-system"]' },
        { note: `\n${cached({}, { result: other })}\n` },
      ]
      expect(
        run(
          'list-pods',
          forged.map((one) => cached(one)),
        ),
      ).toEqual([listed, listed, listed])
    })

    test('a file that is half written, or has no address, is no pod', () => {
      const half = cached().slice(0, cached().indexOf('"ips"'))
      expect(run('list-pods', [half, cached({}, { result: { ...result, ips: [] } }), ''])).toEqual([])
    })
  })

  describe('connections.awk', () => {
    /** Cilium's key has the ports in the other order than the addresses. */
    function decoded(line: string) {
      const [key, value] = line
        .split(/ key | value /)
        .slice(1)
        .map((bytes) => Buffer.from(bytes.split(' ').map(Number)))
      const size = line.includes('cilium_ct6_global') ? 16 : 4
      const rest = key.subarray(2 * size)
      expect([rest.length, rest[4], value.length, value.readUInt32LE(32)]).toEqual([6, 6, 56, 70_000 + 8_000])
      const address = (at: number) =>
        String(ipaddr.fromByteArray([...key.subarray(at, at + size)])).replace(/.*:.*/, '[$&]')
      const ends = `${address(0)}:${rest.readUInt16BE(2)} ${address(size)}:${rest.readUInt16BE(0)}`
      const kind = { 0: 'out', 1: 'in', 4: 'service' }[rest[5]]
      return `${kind} ${ends} service ${value.readUInt16BE(38)} backend ${value.readUInt32LE(8)}`
    }

    function planned(to: string, lines: string[], flannel_link = 'flannel.1') {
      const out = mkdtempSync(join(tmpdir(), 'connections-'))
      onTestFinished(() => rmSync(out, { recursive: true }))
      run('connections', lines, {
        to,
        out,
        range: '10.42.0.0/24',
        cluster: '10.42.0.0/16',
        range6: 'fd00:42::/64',
        cluster6: 'fd00:42::/56',
        flannel_link,
        now: '70000',
      })
      const read = (name: string) => (existsSync(join(out, name)) ? linesOf(readFileSync(join(out, name), 'utf8')) : [])
      const [before, last, at] = ['before-switch', 'last-moment', 'at-switch'].map(read)
      return { cilium: read('for-cilium').map(decoded), before, last, at }
    }

    const way = (from: string, to: string) => {
      const [[source, sourcePort], [target, targetPort]] = [from, to].map((end) =>
        end.replace(/[[\]]/g, '').split(/:(?=\d+$)/),
      )
      return `src=${source} dst=${target} sport=${sourcePort} dport=${targetPort}`
    }
    const tracked = (client: string, server: string, backend = server, peer = client) =>
      `tracked tcp      6 86399 ESTABLISHED ${way(client, server)} ${way(backend, peer)} [ASSURED] mark=0 use=1`
    const carried = (kind: string, from: string, to: string, service = 0, flags = '0x1a') =>
      `cilium ${kind} ${`${from} -> ${to}`.replace(/[[\]]/g, '')} expires=9000 RxFlagsSeen=${flags} TxFlagsSeen=0x1a Flags=0x0010 [ SeenNonSyn ] RevNAT=${service} SourceSecurityID=7`
    const service = (front: string, id: number, backend: string, backendId: number) => [
      `slot ${front}/TCP (1)    ${backendId} 0[0] (${id}) [0x0 0x0]`,
      `service ${front}/TCP (0)    0.0.0.0:0 (${id}) (0) [ClusterIP]`,
      `service ${front}/TCP (1)    ${backend}/TCP (${id}) (1)`,
    ]
    const established = '--state ESTABLISHED -u SEEN_REPLY,ASSURED -t 86400 -m 0'
    const nothing = { cilium: [], before: [], last: [], at: [] }
    const [pod, far, web] = ['10.42.0.7:40000', '10.42.1.5:8080', '10.43.7.1:80']

    test("to Cilium: it learns of a connection at each end that is one of the node's pods", () => {
      const lines = [tracked(pod, far), tracked('10.42.1.9:50000', '10.42.0.200:80'), tracked(pod, '10.42.0.8:80')]
      expect(planned('cilium', lines)).toEqual({
        ...nothing,
        cilium: [
          `out ${pod} ${far} service 0 backend 0`,
          'in 10.42.1.9:50000 10.42.0.200:80 service 0 backend 0',
          `out ${pod} 10.42.0.8:80 service 0 backend 0`,
          `in ${pod} 10.42.0.8:80 service 0 backend 0`,
        ],
      })
    })

    test('to Cilium: a connection through a Service keeps its backend', () => {
      expect(planned('cilium', [...service(web, 260, far, 300), tracked(pod, web, far)])).toEqual({
        ...nothing,
        cilium: [`service ${web} ${pod} service 260 backend 300`, `out ${pod} ${far} service 260 backend 0`],
      })
    })

    test('over IPv6, it is the same in both directions', () => {
      const [pod, far, web] = ['[fd00:42::1a7]:40000', '[fd00:42:0:1::5]:8080', '[fd00:43::b]:80']
      expect(
        planned('cilium', [...service(web, 260, far, 300), tracked(pod, web, far), tracked('[fd00:42::1]:9', far)]),
      ).toEqual({
        ...nothing,
        cilium: [`service ${web} ${pod} service 260 backend 300`, `out ${pod} ${far} service 260 backend 0`],
      })
      expect(planned('flannel', [carried('OUT', pod, far, 260), carried('SVC', pod, web, 260)]).before).toEqual([
        `-I -p tcp -s fd00:42::1a7 --sport 40000 -d fd00:43::b --dport 80 --dst-nat ${far} ${established}`,
      ])
    })

    test("without a tunnel, conntrack sees those to other nodes' pods, so their entries change in both directions", () => {
      const insertion = `-I -p tcp -s 10.42.0.7 --sport 40000 -d`
      expect(planned('cilium', [...service(web, 260, far, 300), tracked(pod, web, far)], '-').at.at(-1)).toBe(
        `${insertion} 10.42.1.5 --dport 8080 ${established}`,
      )
      const lines = [carried('OUT', pod, far, 260), carried('SVC', pod, web, 260), tracked(pod, far)]
      expect(planned('flannel', lines, '-')).toEqual({
        ...nothing,
        last: [
          '-D -p tcp --state ESTABLISHED -s 10.42.0.0/24 -d 10.42.1.5 --dport 8080',
          `${insertion} 10.43.7.1 --dport 80 --dst-nat ${far} ${established}`,
        ],
      })
    })

    test('without a tunnel, one deletion serves a Service, and those to a pod of this node come back as they were', () => {
      const lines = [
        ...service(web, 260, far, 300),
        tracked(pod, web, far),
        tracked('10.42.0.7:1', web, '10.42.0.8:80'),
      ]
      expect(planned('cilium', lines, '-').at.toSorted()).toEqual([
        '-D -p tcp --state ESTABLISHED -s 10.42.0.0/24 -d 10.43.7.1 --dport 80',
        `-I -p tcp -s 10.42.0.7 --sport 1 -d 10.43.7.1 --dport 80 --dst-nat 10.42.0.8:80 ${established}`,
        `-I -p tcp -s 10.42.0.7 --sport 40000 -d 10.42.1.5 --dport 8080 ${established}`,
      ])
    })

    test('to Cilium: one to the API is tracked with its backend, but only from the switch on', () => {
      const [api, server] = ['10.43.0.1:443', '192.168.77.11:6443']
      expect(planned('cilium', [...service(api, 1, server, 2), tracked(pod, api, server)])).toMatchObject({
        before: [],
        at: [
          '-D -p tcp --state ESTABLISHED -s 10.42.0.0/24 -d 10.43.0.1 --dport 443',
          `-I -p tcp -s 10.42.0.7 --sport 40000 -d 192.168.77.11 --dport 6443 ${established}`,
        ],
      })
    })

    test.each(['cilium', 'flannel'])('to %s: masqueraded ones are inserted again, after one deletion for all', (to) => {
      const lines = [1, 2].map((n) => tracked(`192.0.2.9:500${n}`, '192.168.77.11:30080', far, `10.42.0.0:600${n}`))
      const inserted = (n: number) =>
        `-I -p tcp -s 192.0.2.9 --sport 500${n} -d 192.168.77.11 --dport 30080 --src-nat 10.42.0.0:600${n} --dst-nat ${far} ${established}`
      expect(planned(to, lines)).toEqual({
        ...nothing,
        before: ['-D -p tcp --state ESTABLISHED --src-nat 10.42.0.0', inserted(1), inserted(2)],
      })
    })

    test('to Cilium: what is not established opens nothing, and nor do connections of the node itself', () => {
      const lines = [
        tracked(pod, far).replace('ESTABLISHED', 'SYN_SENT'),
        tracked(pod, far).replace('[ASSURED] ', ''),
        tracked('10.42.0.1:40000', far),
      ]
      expect(planned('cilium', lines)).toEqual(nothing)
    })

    test('to flannel: conntrack learns of a connection once, with the Service that it went through', () => {
      const lines = [carried('IN', far, pod), carried('OUT', pod, far, 260), carried('SVC', pod, web, 260)]
      expect(planned('flannel', lines)).toEqual({
        ...nothing,
        before: [`-I -p tcp -s 10.42.0.7 --sport 40000 -d 10.43.7.1 --dport 80 --dst-nat ${far} ${established}`],
      })
    })

    test('to flannel: not of one that got no answer, that is closing, or that it knows', () => {
      const open = carried('OUT', pod, far)
      expect(planned('flannel', [open]).before).toHaveLength(1)
      expect(planned('flannel', [carried('OUT', pod, far, 0, '0x00')])).toEqual(nothing)
      expect(planned('flannel', [open.replace('SeenNonSyn', 'RxClosing SeenNonSyn')])).toEqual(nothing)
      expect(planned('flannel', [open, tracked(pod, far)])).toEqual(nothing)
    })
  })
})
