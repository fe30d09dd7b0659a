/** Run on the operator's side of a lab: what the SSH layer does with real nodes. Prints one JSON object. */

import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { openNodes } from '../../../src/access/nodes.ts'
import { readFile, writeFileAtomic } from '../../../src/access/ssh/files.ts'
import { CommandLog } from '../../../src/access/ssh/logging.ts'
import type { Command } from '../../../src/access/ssh/node.ts'
import { nodeLock } from '../../../src/access/ssh/node-lock.ts'
import { mustRun } from '../../../src/access/ssh/run.ts'
import { createRedactor } from '../../../src/access/ssh/secrets.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { loadInventory } from '../../../src/inventory/load.ts'
import { parseAttempts } from '../../../src/traffic/probes/attempts.ts'
import {
  collectProbe,
  forgetProbe,
  probeContinuously,
  probeFolder,
  runPace,
} from '../../../src/traffic/probes/continuous.ts'

const [inventoryFile = '', drill = '', nodeName = ''] = process.argv.slice(2)
const inventory = loadInventory(inventoryFile, { checkFiles: true })
const folder = mkdtempSync(join(tmpdir(), 'ssh-drill-'))
const redactor = createRedactor()
const asked: string[] = []
const [what = '', user = 'root'] = drill.split(':')
const password = readFileSync(join(dirname(inventoryFile), 'operatorpw.password'), 'utf8').trim()
const nodes = openNodes(
  { nodes: inventory.nodes.map((node) => ({ ...node, ssh: { ...node.ssh, user } })) },
  {
    secrets: {
      async ask(prompt) {
        asked.push(prompt)
        return password
      },
    },
    redactor,
    mode: 'write',
    log: new CommandLog(join(folder, 'log'), redactor),
  },
)
const node = nodes.get(nodeName)
const sh = (text: string, more: Partial<Command> = {}): Command => ({
  argv: ['sh', '-c', text],
  mode: 'read',
  timeoutMs: 20_000,
  ...more,
})

const drills: Record<string, () => Promise<unknown>> = {
  async many() {
    const outcomes = await Promise.all(Array.from({ length: 200 }, (_, i) => node.run(sh(`echo ${i}`))))
    return { wrong: outcomes.filter((outcome, i) => outcome.kind !== 'exited' || outcome.stdout !== `${i}\n`).length }
  },

  async sudo() {
    const id = await mustRun(node, sh('id -u; cat', { stdin: 'payload\n' }))
    const all = await Promise.all(nodes.names.map((name) => nodes.get(name).run(sh('id -u'))))
    const shadow = await readFile(node, '/etc/shadow')
    const bytes = Buffer.from([0, 1, 255, 10])
    const options = { mode: 0o600, uid: 0, gid: 0, expectedSha256Before: null }
    await writeFileAtomic(node, '/root/drill', bytes, options)
    const written = await readFile(node, '/root/drill')
    await mustRun(node, { argv: ['rm', '/root/drill'], mode: 'write', timeoutMs: 5_000 })
    const logs = readdirSync(join(folder, 'log')).map((name) => readFileSync(join(folder, 'log', name), 'utf8'))
    const ps = await mustRun(node, sh('journalctl --no-pager -o cat _COMM=sudo'))
    return {
      stdout: id.stdout,
      uids: all.map((outcome) => outcome.stdout),
      shadowMode: shadow?.mode,
      written: written?.sha256 === sha256(bytes),
      asked,
      leaked: logs.concat(ps.stdout).some((text) => text.includes(password)),
    }
  },

  /** The connection is closed while the command runs, as it is when the program is killed. */
  async cut() {
    const work = 'echo begun >> /root/cut; until rm /root/go 2>/dev/null; do sleep 0.1; done; echo ended >> /root/cut'
    const running = node.run(sh(work, { mode: 'write' }))
    await mustRun(node, sh('until [ -e /root/cut ]; do sleep 0.1; done'))
    await node.reconnect()
    const { kind } = await running
    await mustRun(node, sh('touch /root/go', { mode: 'write' }))
    const { stdout } = await mustRun(node, sh('until grep ended /root/cut; do sleep 0.1; done; cat /root/cut'))
    await mustRun(node, { argv: ['rm', '/root/cut'], mode: 'write', timeoutMs: 5_000 })
    return { kind, stdout }
  },

  /** The test switches the node off meanwhile. */
  async 'power-cut'() {
    const { kind } = await node.run(sh('touch /root/begun; sleep 60', { mode: 'write', timeoutMs: 90_000 }))
    return { kind }
  },

  async lock() {
    const owner = (nonce: string) => ({
      nonce,
      runId: 'r',
      cluster: 'c',
      user: 'u',
      host: 'h',
      pid: 1,
      bootId: 'b',
      since: new Date().toISOString(),
    })
    const lock = nodeLock(node)
    const results = await Promise.all(['a', 'b', 'c', 'd'].map((nonce) => lock.acquire(owner(nonce))))
    const holder = await lock.inspect()
    await lock.release(holder?.nonce ?? '')
    return { taken: results.filter((result) => result === 'taken').length, after: await lock.inspect() }
  },

  async probe() {
    const target = { id: 'a>b:22', netns: '-', address: '127.0.0.1', port: 22, kind: 'tcp' as const }
    const untilSeen = (times: number, outcome: string) =>
      mustRun(
        node,
        sh(`until [ $(grep -cw ${outcome} ${probeFolder('probe')}/results) -ge ${times} ]; do sleep 0.1; done`),
      )
    await probeContinuously(node, 'probe', [target], runPace(1))
    await untilSeen(9, 'ok')
    await probeContinuously(node, 'probe', [{ ...target, port: 1 }], runPace(1))
    await untilSeen(1, 'refused')
    const local = join(folder, 'results')
    await collectProbe(node, 'probe', local)
    await forgetProbe(node, 'probe')
    const { attempts, broken } = parseAttempts(readFileSync(local, 'utf8'))
    const left = await mustRun(node, sh('ls -A /var/lib/cni-migrate 2>/dev/null; ls /run | grep cni-migrate; true'))
    return {
      outcomes: [...new Set(attempts.map(({ outcome }) => outcome))],
      gapsMs: attempts.slice(1).map(({ atMs }, index) => atMs - (attempts[index]?.atMs ?? 0)),
      broken,
      left: left.stdout,
    }
  },
}

try {
  const result = await drills[what]?.()
  process.stdout.write(`${JSON.stringify(result)}\n`)
} finally {
  await nodes.close()
  rmSync(folder, { recursive: true })
}
