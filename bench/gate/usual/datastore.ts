/** A PostgreSQL on the operator's machine, as the datastore of K3s. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mustRun } from '../../../src/base/program.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { network } from '../../../src/lab/layout.ts'
import { onNode } from '../../../test/lab/support/lab-access.ts'

/** Nothing that `migrate` prints or stores may have it. */
export const datastorePassword = 'kq7Vt2mXw9Lp4Rz8Bn3c'
const url = `postgres://postgres:${datastorePassword}@${network.operator}:5432/postgres?sslmode=disable`

const program = (name: string): string => globSync(`/usr/lib/postgresql/*/bin/${name}`).sort().at(-1) ?? name
const asPostgres = ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'] as const

/** For a lab whose K3s is not started yet. Its servers then use this database in place of etcd. */
export async function startDatastore(lab: Lab): Promise<AsyncDisposable> {
  const folder = mkdtempSync(join(tmpdir(), 'datastore-'))
  const [data, passwordFile] = [join(folder, 'data'), join(folder, 'password')]
  writeFileSync(passwordFile, datastorePassword)
  await mustRun(['chown', '-R', 'postgres:', folder])
  const init = [program('initdb'), `--pgdata=${data}`, `--pwfile=${passwordFile}`, '--no-sync']
  await mustRun([...asPostgres, ...init], { cwd: folder })
  appendFileSync(join(data, 'pg_hba.conf'), 'host all all samenet scram-sha-256\n')
  const server = [program('postgres'), '-D', data, '-h', network.operator, '-k', folder, '-c', 'logging_collector=on']
  const inLab = [`--net=/run/netns/${lab.operatorNamespace}`, '--', ...asPostgres, ...server]
  const child = spawn('nsenter', inLab, { cwd: folder, stdio: 'ignore' })
  const ended = once(child, 'exit')
  await waitUntil({ waitingFor: () => `PostgreSQL in ${folder}`, timeoutMs: 60_000, everyMs: 500 }, async () =>
    (await lab.run([program('pg_isready'), '-h', network.operator])).code === 0 ? true : undefined,
  )
  const script = `sed -i -e /--cluster-init/d -e '/--server/,+1d' /etc/systemd/system/k3s.service
    echo 'datastore-endpoint: ${url}' >> /etc/rancher/k3s/config.yaml`
  for (const { name } of lab.nodes) await onNode(lab, name, script)
  return {
    async [Symbol.asyncDispose]() {
      child.kill('SIGINT')
      await ended
      rmSync(folder, { recursive: true })
    },
  }
}

export async function backUpDatastore(lab: Lab, file: string): Promise<void> {
  const { code, stderr } = await lab.run([program('pg_dump'), `--file=${file}`, url])
  if (code !== 0) throw new Error(`pg_dump ended with ${code}: ${stderr}`)
}
