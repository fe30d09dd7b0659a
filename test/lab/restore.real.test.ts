/** Follows "Restore the etcd snapshot" in docs/recovery.md, with the commands that stand there. */
import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { onNode } from './support/lab-access.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { commandsUnder } from './support/recovery-page.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'

afterAll(leaveThreeServers)

const commandOf = commandsUnder('Restore the etcd snapshot')

/** No machine of the lab has this address. */
const usualSettings = `etcd-snapshot-compress: true
etcd-s3: true
etcd-s3-endpoint: 192.168.77.250:9000
etcd-s3-bucket: snapshots
etcd-s3-access-key: nobody
etcd-s3-secret-key: nothing`
const dropIn = '/etc/rancher/k3s/config.yaml.d/snapshots.yaml'
const unit = '/etc/systemd/system/k3s.service'
const servers = ['s1', 's2', 's3']

test('the snapshot of a run is restored on three servers that compress, and whose bucket does not answer, without the first one', async () => {
  const { lab, operator } = await threeServers()
  const kubectl = (words: string, server = 's1') => onNode(lab, server, `k3s kubectl -n empty ${words}`)
  // The last server takes the snapshot. Only its unit names the folder.
  await onNode(
    lab,
    's3',
    `mkdir -p /opt/snapshots && sed -i 's|^ *server \\\\$|    server --etcd-snapshot-dir=/opt/snapshots \\\\|' ${unit}`,
  )
  for (const server of servers) {
    await onNode(lab, server, `mkdir -p $(dirname ${dropIn}) && echo '${usualSettings}' >${dropIn}`)
    await onNode(lab, server, 'systemctl daemon-reload && systemctl restart k3s')
  }
  await everyNodeReady(lab, 's1')
  await kubectl('create configmap before')

  await operator.ends(exitCodes.stopped, ['run', '--yes', '--until', 'etcd-snapshot'])
  const [copy] = globSync(`${operator.newestRun()}/backups/s3/snapshot/cni-migrate-s3-*`)
  expect(await onNode(lab, 's3', 'ls /opt/snapshots')).toMatch(/^cni-migrate-s3-\d+$/m)
  await kubectl('delete configmap before')
  await kubectl('create configmap after')

  // s1 is lost until the end. The units of s2 and s3 have --server with its address, and a1 has it in K3S_URL.
  const [lost, chosen] = ['s1', 's2'].map((server) => lab.nodes.find(({ name }) => name === server).address)
  for (const [name, path] of Object.entries({ snapshot: copy, token: join(dirname(copy), 'token') }))
    await lab.exec('s2', ['sh', '-c', `base64 -d >/root/${name}`], { stdin: readFileSync(path, 'base64') })
  await Promise.all(servers.map((server) => onNode(lab, server, commandOf(2))))
  expect(await onNode(lab, 's2', `${commandOf(3)} 2>&1`)).toContain('restart without --cluster-reset flag now')
  await onNode(lab, 's2', commandOf(4))
  const rejoin = async (server: string) => {
    await onNode(lab, server, commandOf(5))
    await onNode(lab, server, commandOf(6).replace('ADDRESS', chosen))
    await onNode(lab, server, `sed -i 's|//${lost}:|//${chosen}:|' ${unit} && ${commandOf(7)}`)
    await onNode(lab, server, commandOf(8))
  }
  await rejoin('s3')
  await onNode(lab, 'a1', `sed -i 's|//${lost}:|//${chosen}:|' /etc/systemd/system/k3s-agent.service.env`)
  await onNode(lab, 'a1', commandOf(9))
  await onNode(lab, 's2', commandOf(11).replace('NAME', 's1'))
  // It returns all the same. It has --cluster-init, and no server to join.
  await rejoin('s1')

  await everyNodeReady(lab, 's1')
  for (const server of ['s1', 's3']) await onNode(lab, server, commandOf(10))
  for (const server of servers)
    expect(await kubectl('get configmaps -o name', server)).toBe('configmap/before\nconfigmap/kube-root-ca.crt\n')
  await operator.must('rollback', '--yes')
  await kubectl('delete configmap before')
  for (const server of servers) await onNode(lab, server, `rm -rf ${dropIn} /root/old-db /root/snapshot /root/token`)
})
