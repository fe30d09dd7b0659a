import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { listPods } from '../../bench/in-place/api.ts'
import { namespaceOfPod } from '../../bench/in-place/places.ts'
import { applyAndWait, pause } from '../../bench/in-place/workload.ts'
import { mustRun } from '../../src/base/program.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { deployment, namespace, service, tcp } from '../../src/lab/scenarios/manifests.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { operatorOf } from './support/default-k3s/operator.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'

// Servers that lock out a client which connects without logging in. This machine's programs run in the networks of two pods.
// REAL_SSHD: the path of an sshd of OpenSSH 10. MariaDB's server and client must be on the PATH. The tests go in order.
const { REAL_SSHD } = process.env
const name = 'real-wary'
/** sshd's does not give it away. */
const ports = { git: 7022, db: 3306 }
const penalty = /activating \S+ penalty/

describe.runIf(REAL_SSHD)('OpenSSH and MariaDB behind ServiceLB', () => {
  const ended = new AbortController()
  let lab: Lab
  let folder: string
  let sshdLog = ''
  const door = () => lab.nodes[0].address

  const sql = (query: string) =>
    lab.run(['mariadb', '--no-defaults', '-h', door(), '-u', 'shop', '--connect-timeout=5', '-Nse', query])
  const logins = {
    git: () => {
      const options = ['BatchMode=yes', 'ConnectTimeout=5', `UserKnownHostsFile=${folder}/known_hosts`]
      const words = ['-F', '/dev/null', '-i', `${folder}/key`, ...options.flatMap((one) => ['-o', one])]
      return lab.run(['ssh', ...words, '-p', String(ports.git), `root@${door()}`, 'true'])
    },
    db: () => sql('select 1'),
  }

  /** It gets mounts of its own: sshd needs a user and an empty folder, and this machine's DNS server does not answer a pod. */
  async function serve(app: string, words: string[]) {
    const pod = (await listPods(lab)).items.find((one) => one.namespace === 'wary' && one.app === app)
    const enter = [`--net=${namespaceOfPod(lab.name, pod)}`, 'unshare', '--mount', 'sh', '-c']
    const own = `set -e; for file in nsswitch.conf passwd; do mount --bind "$0/$file" "/etc/$file"; done
      mount -t tmpfs none /var; mkdir /var/empty; exec "$@"`
    const child = spawn('nsenter', [...enter, own, folder, ...words], { stdio: ['ignore', 'ignore', 'pipe'] })
    ended.signal.addEventListener('abort', () => child.kill('SIGKILL'))
    return child.stderr
  }

  async function startSshd(): Promise<void> {
    await mustRun(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', `${folder}/key`])
    writeFileSync(`${folder}/known_hosts`, `[${door()}]:${ports.git} ${readFileSync(`${folder}/key.pub`)}`)
    const options = [`AuthorizedKeysFile=${folder}/key.pub`, 'StrictModes=no', 'PidFile=none', 'LogLevel=VERBOSE']
    const words = ['-De', '-f', '/dev/null', '-h', `${folder}/key`, '-p', String(ports.git)]
    const log = await serve('git', [REAL_SSHD, ...words, ...options.flatMap((one) => ['-o', one])])
    log.on('data', (text) => {
      sshdLog += text
    })
  }

  async function startMariadb(): Promise<void> {
    const words = ['--no-defaults', '--user=root', `--datadir=${folder}/db`]
    await mustRun(['mariadb-install-db', ...words, '--skip-test-db'])
    writeFileSync(`${folder}/init.sql`, "create user shop@'%';\n")
    const log = await serve('db', ['mariadbd', ...words, `--socket=${folder}/socket`, `--init-file=${folder}/init.sql`])
    log.resume()
  }

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'wary-'))
    writeFileSync(`${folder}/nsswitch.conf`, 'passwd: files\ngroup: files\nhosts: files\n')
    writeFileSync(`${folder}/passwd`, 'root:x:0:0::/:/bin/sh\nsshd:x:74:74::/var/empty:/bin/false\n')
    const shape = { name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server'] }
    lab = await freshLab({ ...shape, twin: await frontDoors(), say: console.log })
    const objects = Object.entries(ports).flatMap(([app, port]) => {
      const named = { namespace: 'wary', name: app }
      const front = service(named, [{ port, targetPort: port }])
      return [
        deployment(named, [{ ...pause, ports: [tcp(port, app)] }], { nodes: ['a1'] }),
        { ...front, spec: { ...front.spec, type: 'LoadBalancer' } },
      ]
    })
    await applyAndWait(lab, [namespace('wary'), ...objects])
    await Promise.all([startSshd(), startMariadb()])
    for (const login of Object.values(logins))
      await vi.waitFor(async () => expect(await login(), sshdLog).toMatchObject({ code: 0 }), {
        timeout: 60_000,
        interval: 2_000,
      })
  })
  afterAll(async () => {
    ended.abort()
    await takeDown(name)
    rmSync(folder, { recursive: true })
  })

  test('serve a client outside throughout a baseline, a move and a verify', async () => {
    const operator = await operatorOf(lab)
    await operator.init({ podCidr: 'keep', values: { clustermesh: { policyDefaultLocalCluster: false } } })
    const aborted = async () => (await sql("show global status like 'Aborted_connects'")).stdout
    const abortedBefore = await aborted()
    sshdLog = ''
    const stop = new AbortController()
    const clients = Object.values(logins).map(async (login) => {
      const results = []
      while (!stop.signal.aborted) results.push((await Promise.all([login(), sleep(3_000)]))[0])
      return results
    })
    try {
      await operator.must('baseline', '--duration', '90s')
      await operator.must('run', '--yes')
      await operator.must('verify', '--duration', '60s')
    } finally {
      stop.abort()
    }
    const [git, db] = await Promise.all(clients)
    // The probe of the MTU can't know sshd by its port: docs/diagnose-and-verify.md#what-servers-see
    const others = sshdLog.match(/^Connection from/gm).length - git.length
    console.log(`${git.length} logins to sshd, which saw ${others} other connections; ${db.length} to MariaDB`)
    expect([...git, ...db].filter(({ code }) => code !== 0)).toEqual([])
    expect(sshdLog).not.toMatch(penalty)
    expect(await aborted()).toMatch(/\d/)
    expect(await aborted()).toBe(abortedBefore)
  })

  test.each([
    ['git', /Not allowed at this time|Connection (closed|reset)/],
    ['db', /is blocked because of many connection errors/],
  ])('%s would have locked the client out for whole connections', async (app, refusal) => {
    await lab.run(['bash', '-c', `for _ in $(seq 150); do head -c 1 </dev/tcp/${door()}/${ports[app]}; done`])
    expect((await logins[app]()).stderr).toMatch(refusal)
    if (app === 'git') expect(sshdLog).toMatch(penalty)
  })
})
