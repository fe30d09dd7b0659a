import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'

const isRoot = process.getuid?.() === 0
const functions = shellFile(import.meta.url, '../../../src/cluster/handover/node/routes.sh')
const marking = (source: string) => `-A CNI-DN-1 -s ${source} -p tcp -m tcp --dport 80 -j CNI-HOSTPORT-SETMARK`
const forwarding = '-A CNI-DN-1 -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.42.0.248:8080'

test.skipIf(!isRoot)("portmap's rule for a pod of Cilium gets the node's range, once, and the others stay", () => {
  const rules = [marking('10.42.0.248/32'), marking('127.0.0.1/32'), forwarding]
  const input = ['*nat', ':CNI-HOSTPORT-SETMARK -', ':CNI-DN-1 -', ...rules, 'COMMIT', ''].join('\n')
  const script = `${functions}
    PATH=$PATH:/usr/sbin range=10.42.0.0/24
    iptables-restore && widen_host_ports && widen_host_ports && iptables-save -t nat | grep '^-A'`
  const after = execFileSync('unshare', ['--net', 'sh', '-c', script], { encoding: 'utf8', input })
  expect(after.trim().split('\n')).toEqual([marking('10.42.0.0/24'), marking('127.0.0.1/32'), forwarding])
})
