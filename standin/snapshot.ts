import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { parseArgs, promisify } from 'node:util'
import { paths } from './context.ts'
import { etcdPaths } from './etcd/process.ts'
import { fatal, log } from './log.ts'
import { SupervisorClient } from './supervisor-client.ts'
import { parseToken } from './token.ts'

/** The server's half of `etcd-snapshot save`. A failure is recorded and answered with an empty list, as K3s does. */
export async function takeSnapshot(name: string, dir: string, nodeName: string): Promise<{ created: string[] }> {
  if (existsSync(`${paths.faults}/snapshot-fails`)) {
    log('error', 'Failed to take etcd snapshot: rpc error: code = Unavailable')
    return { created: [] }
  }
  const file = `${name}-${nodeName}-${Math.floor(Date.now() / 1000)}`
  // K3s creates only its default folder.
  if (dir === '') mkdirSync(etcdPaths.snapshots, { recursive: true, mode: 0o700 })
  const folder = dir || etcdPaths.snapshots
  log('info', `Saving etcd snapshot to ${folder}/${file}`)
  const { tls } = etcdPaths
  await promisify(execFile)(
    `${paths.etcd}/etcdctl`,
    [
      '--endpoints=https://127.0.0.1:2379',
      `--cacert=${tls}/server-ca.crt`,
      `--cert=${tls}/server-client.crt`,
      `--key=${tls}/server-client.key`,
      'snapshot',
      'save',
      `${folder}/${file}`,
    ],
    { env: { ...process.env, ETCDCTL_API: '3' } },
  )
  return { created: [file] }
}

/** `k3s etcd-snapshot save`. The stand-in never compresses or uploads a snapshot. @returns the exit code */
export async function etcdSnapshot(args: string[]): Promise<number> {
  const options = {
    name: { type: 'string', default: 'on-demand' },
    'etcd-snapshot-dir': { type: 'string', default: '' },
    'etcd-snapshot-compress': { type: 'string' },
    'etcd-s3': { type: 'string' },
  } as const
  const { values, positionals } = parseArgs({ args, options, allowPositionals: true })
  if (positionals.join() !== 'save') fatal('the stand-in knows only `etcd-snapshot save`')
  const tokenFile = `${paths.data}/server/token`
  if (!existsSync(tokenFile)) fatal(`open ${tokenFile}: no such file or directory`)
  const token = parseToken(readFileSync(tokenFile, 'utf8'))
  const supervisor = new SupervisorClient('https://127.0.0.1:6443', 'server', token)
  try {
    await supervisor.trust(token)
    const { created } = await supervisor.post<{ created: string[] }>('/db/snapshot', {
      name: values.name,
      dir: values['etcd-snapshot-dir'],
    })
    for (const file of created) log('info', `Snapshot ${file} saved.`)
    return 0
  } catch (error) {
    const reason =
      error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED'
        ? 'Post "https://127.0.0.1:6443/db/snapshot": dial tcp 127.0.0.1:6443: connect: connection refused'
        : String(error)
    fatal(`see server log for details: ${reason}`)
  }
}
