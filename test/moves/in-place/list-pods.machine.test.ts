import { execFileSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'

const program = shellFile(import.meta.url, '../../../src/cluster/host/list-pods.awk')
const linesOf = (text: string) => text.split('\n').filter(Boolean)

describe.each([
  { awk: 'mawk', first: [] },
  { awk: 'busybox', first: ['awk'] },
])('$awk', ({ awk, first }) => {
  const run = (lines: string[]) =>
    linesOf(execFileSync(awk, [...first, program], { input: lines.join('\n'), encoding: 'utf8' }))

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
      expect(run([cached(), cached({}, { containerId: 'b2' })])).toEqual([listed, listed.replace(id, 'b2')])
    })

    test('prints both addresses of a dual-stack pod, IPv4 first', () => {
      const ips = [{ address: 'fd00:42:0:1::8/64', gateway: 'fd00:42:0:1::1' }, ...result.ips]
      expect(run([cached({}, { result: { ...result, ips } })])).toEqual([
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
      expect(run(forged.map((one) => cached(one)))).toEqual([listed, listed, listed])
    })

    test('a file that is half written, or has no address, is no pod', () => {
      const half = cached().slice(0, cached().indexOf('"ips"'))
      expect(run([half, cached({}, { result: { ...result, ips: [] } }), ''])).toEqual([])
    })
  })
})
