import { expect, test } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { machine, nodeJs } from '../../collect/machine.ts'

const db = '/var/lib/rancher/k3s/server/db'
const clock = { nowMs: Date.now, sleep: async () => {} }

async function datastoreOf(files: Record<string, string>, args = '') {
  const systemctl = `case "$*" in
  list-unit-files*) echo 'k3s.service enabled enabled' ;;
  show*ExecStart*) echo 'ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server${args} ; ignore_errors=no ; }' ;;
esac`
  const node = machine('s1', { files, programs: { systemctl, curl: 'exit 7' } })
  return (await collect(node, ['etcd'], { address: '192.168.77.11', clock })).etcd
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

/** Answers as etcd and K3s do. It ends by itself, because nothing else ends it. */
const server = `const { readFileSync: read, writeFileSync: write } = require('fs')
const members = [
  { ID: 1, name: 's1-0a1b2c3d', peerURLs: ['https://10.0.0.1:2380'] },
  { ID: 2, peerURLs: ['https://[fd00::2]:2380'], isLearner: true },
]
const answer = ({ url }, response) =>
  response.end(url === '/metrics' ? 'etcd_server_has_leader 1\\n' : url === '/db/info' ? JSON.stringify({ members }) : '')
const tls = { key: read('/run/key'), cert: read('/run/cert') }
require('http').createServer(answer).listen(2381, '127.0.0.1')
require('https').createServer(tls, answer).listen(6444, '127.0.0.1')
require('https').createServer(tls, answer).listen(7443, '127.0.0.1', () => write('/run/listens', ''))
const shell = process.ppid
setInterval(() => process.ppid === shell || process.exit(), 100)`

test.each([
  ['curl has a proxy in its variables', 'export http_proxy=http://127.0.0.1:9 https_proxy=http://127.0.0.1:9'],
  ['curl has a proxy in .curlrc', 'echo proxy=127.0.0.1:9 >/run/.curlrc; export CURL_HOME=/run'],
  ['there is no curl', 'for dir in /usr/bin /bin; do [ ! -f $dir/curl ] || mount --bind /dev/null $dir/curl; done'],
])('etcd, its members and the local API are read if %s', async (_, setting) => {
  const systemctl = `case "$*" in
  list-unit-files*) echo 'k3s.service enabled enabled' ;;
  show*) printf '%s\\n' ActiveState=active SubState=running Result=success UnitFileState=enabled MainPID=1 FragmentPath=/etc/k3s.service \\
    'ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server --https-listen-port 7443 ; ignore_errors=no ; }' ;;
esac`
  const setup = `openssl req -x509 -newkey ed25519 -nodes -subj /CN=k3s -keyout /run/key -out /run/cert 2>/dev/null
${nodeJs} /run/server.cjs </dev/null >/dev/null 2>&1 &
until [ -e /run/listens ]; do sleep 0.1; done
${setting}`
  const programs = { systemctl, k3s: 'echo k3s version v1.34.1+k3s1' }
  const node = machine('s1', { files: { '/run/server.cjs': server }, programs, setup })
  const { etcd, k3s } = await collect(node, ['etcd', 'k3s'], { address: '192.168.77.11', clock })
  expect(etcd?.hasLeader).toBe(true)
  expect(etcd?.members).toEqual([
    { name: 's1-0a1b2c3d', address: '10.0.0.1', isLearner: false },
    { name: '', address: 'fd00::2', isLearner: true },
  ])
  expect(k3s.localApi).toBe(true)
})
