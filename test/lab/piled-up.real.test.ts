/** What pre-flight says about a restart of K3s is compared with what a real restart then does. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { onNode } from './support/lab-access.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'

const servers = ['s1', 's2', 's3']
const manifests = '/var/lib/rancher/k3s/server/manifests'
const polling = { interval: 2_000, timeout: 180_000 }
let lab: Lab
let operator: Operator

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
})
afterAll(leaveThreeServers)

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl -n kube-system ${words}`)
const dataOf = (name: string) => kubectl(`get configmap ${name} -o 'jsonpath={.data}'`)
const writeManifest = (server: string, name: string, from: string) => {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'kube-system', name }, data: { from } }
  return onNode(lab, server, `echo '${JSON.stringify(object)}' >${manifests}/${name}.json`)
}

async function said(): Promise<string[]> {
  const { findings } = JSON.parse((await operator.migrate(['preflight', '--json'])).stdout)
  const ours = findings.filter(({ id }) => ['k3s-program-on-disk', 'k3s-manifests'].includes(id))
  expect(ours.length).toBeGreaterThanOrEqual(2)
  return ours.flatMap(({ level, detail }) => (level === 'fine' ? [] : `${level}: ${detail}`))
}

test('a cluster on which nothing has piled up gets no warning', async () => {
  expect(await said()).toEqual([])
})

test('a restart undoes the edits that pre-flight names, and keeps an edit whose manifest is skipped', async () => {
  for (const name of ['twice', 'zz-skipped']) await writeManifest('s2', name, 's2')
  await expect.poll(() => dataOf('twice'), polling).toContain('s2')
  await writeManifest('s1', 'twice', 's1')
  await expect.poll(() => dataOf('twice'), polling).toContain('s1')
  await kubectl(`patch configmap zz-skipped -p '{"data":{"from":"by hand"}}'`)
  await onNode(lab, 's2', `touch ${manifests}/zz-skipped.json.skip; echo '# by hand' >>${manifests}/runtimes.yaml`)
  const Corefile = `${JSON.parse(await dataOf('coredns')).Corefile}home.example:53 {\n    errors\n}\n`
  await kubectl(`patch configmap coredns -p '${JSON.stringify({ data: { Corefile } })}'`)

  expect(await said()).toEqual([
    expect.stringMatching(/^blocks: .*own manifest runtimes.yaml on s2/),
    expect.stringMatching(/^warns: .*edited ConfigMap kube-system\/coredns \(data.Corefile\)\. This run keeps/),
    expect.stringMatching(/^blocks: .*different copies of these manifests: twice.json \(s1 against s2\)\./),
  ])

  // K3s applies its files in the order of their names.
  await onNode(lab, 's2', 'systemctl stop k3s')
  await writeManifest('s2', 'zzz-last', 's2')
  await onNode(lab, 's2', 'systemctl start k3s')
  await expect.poll(() => dataOf('zzz-last'), polling).toContain('s2')
  expect(await dataOf('coredns')).not.toContain('home.example')
  expect(await dataOf('twice')).toContain('s2')
  expect(await onNode(lab, 's2', `cat ${manifests}/runtimes.yaml`)).not.toContain('by hand')
  expect(await dataOf('zz-skipped')).toContain('by hand')

  for (const server of servers) await onNode(lab, server, `rm -f ${manifests}/twice.json ${manifests}/zz*`)
  for (const kind of ['addon', 'configmap'])
    await kubectl(`delete ${kind} --ignore-not-found twice zz-skipped zzz-last`)
})

test('a program on disk that calls itself another release blocks', async () => {
  const program = '/usr/local/bin/k3s'
  const other = `#!/bin/sh\n[ "$1" != --version ] || exec echo 'k3s version v1.99.0+k3s1 (0)'\nexec /run/real/k3s "$@"`
  const cover = `mount --bind ${program} /run/real/k3s && mount --bind /root/other-k3s ${program}`
  await onNode(lab, 'a1', `cat >/root/other-k3s <<'END'\n${other}\nEND\nchmod +x /root/other-k3s`)
  await onNode(lab, 'a1', `mkdir -p /run/real && touch /run/real/k3s && ${cover}`)
  try {
    expect(await said()).toEqual([expect.stringMatching(/^blocks: .* on a1, .* has v1.99.0\+k3s1 on disk/)])
  } finally {
    await onNode(lab, 'a1', `umount -l ${program} /run/real/k3s && rm /root/other-k3s`)
  }
})
