import { expect, test } from 'vitest'
import { collect } from '../../../src/cluster/collect/collect.ts'
import { machine } from '../collect/machine.ts'

const db = '/var/lib/rancher/k3s/server/db'
const clock = { nowMs: Date.now, sleep: async () => {} }

async function datastoreOf(files: Record<string, string>, args = '') {
  const systemctl = `case "$*" in
  list-unit-files*) echo 'k3s.service enabled enabled' ;;
  show*ExecStart*) echo 'ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server${args} ; ignore_errors=no ; }' ;;
esac`
  const node = machine('s1', { files, programs: { systemctl, curl: 'exit 7' } })
  return (await collect(node, ['etcd'], { address: '192.168.77.11', nodeNames: [], clock })).etcd
}

test.each([
  ['config.yaml', { '/etc/rancher/k3s/config.yaml': 'etcd-snapshot-dir: "/opt/snapshots/"\n' }, ''],
  ['a drop-in', { '/etc/rancher/k3s/config.yaml.d/1.yaml': 'etcd-snapshot-dir: /opt/snapshots\n' }, ''],
  [
    'the unit',
    { '/etc/rancher/k3s/config.yaml': 'etcd-snapshot-dir: /opt/other\n' },
    ' --etcd-snapshot-dir=/opt/snapshots',
  ],
])('snapshots are found in the folder that %s names', async (_where, files, args) => {
  const found = await datastoreOf({ ...files, '/opt/snapshots/cni-migrate-s1-1': 'snapshot' }, args)
  expect(found?.snapshots.map(({ path }) => path)).toEqual(['/opt/snapshots/cni-migrate-s1-1'])
  // A snapshot on demand goes there only if the command names the folder.
  expect(found?.snapshotFolder).toMatch(/^\/opt\/snapshots\/?$/)
})

test("K3s' default folder is used if the configured one is missing", async () => {
  const found = await datastoreOf(
    { [`${db}/snapshots/cni-migrate-s1-1`]: 'snapshot' },
    ' --etcd-snapshot-dir=/opt/gone',
  )
  expect(found).not.toHaveProperty('snapshotFolder')
  expect(found?.snapshots.map(({ name }) => name)).toEqual(['cni-migrate-s1-1'])
})

test("SQLite's size includes its log", async () => {
  const found = await datastoreOf({ [`${db}/state.db`]: '12345', [`${db}/state.db-wal`]: '678' })
  expect(found).toMatchObject({ initialized: false, sqliteSizeBytes: 8 })
})
