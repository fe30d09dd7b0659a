import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { hasErrno, unlessThrown } from '../base/errors.ts'
import { waitUntil } from './host.ts'
import { cgroupOf, isCgroupOf } from './layout.ts'
import { textOrNone } from './processes.ts'

/** Where the cgroup trees are mounted: one tree with cgroup v2, one for each controller with v1, or both kinds. */
function cgroupTrees(): string[] {
  const mounts = readFileSync('/proc/self/mounts', 'utf8').trim().split('\n')
  return mounts.flatMap((line) => {
    const [, path, type] = line.split(' ')
    return path !== undefined && (type === 'cgroup' || type === 'cgroup2') ? [path] : []
  })
}

/**
 * With cgroup v2, a cgroup has only the controllers that its parent hands down. systemd hands down no cpuset unless a
 * unit such as Docker's asks for it, and K3s exits without one. Where the kernel refuses, K3s' log names what it lacks.
 */
export function handDownControllers(tree: string): void {
  const listed = (file: string) => textOrNone(`${tree}/${file}`).split(' ')
  const [there, handed] = [listed('cgroup.controllers'), listed('cgroup.subtree_control')]
  for (const name of ['cpu', 'cpuset', 'memory', 'pids'].filter((one) => there.includes(one) && !handed.includes(one)))
    unlessThrown(() => appendFileSync(`${tree}/cgroup.subtree_control`, `+${name}\n`))
}

/** Creates a cgroup for the node in every tree. Without it, the node's systemd would use the cgroup of this program. */
export function createCgroups(lab: string, node: string): string[] {
  return cgroupTrees().map((tree) => {
    const dir = `${tree}/${cgroupOf(lab, node)}`
    handDownControllers(tree)
    mkdirSync(dir, { recursive: true })
    // A v1 cpuset accepts processes only when it has CPUs and memory.
    for (const file of ['cpuset.cpus', 'cpuset.mems']) {
      if (existsSync(`${tree}/cgroup.clone_children`) && existsSync(`${dir}/${file}`)) {
        writeFileSync(`${dir}/${file}`, readFileSync(`${tree}/${file}`))
        writeFileSync(`${dir}/cgroup.clone_children`, '1')
      }
    }
    return dir
  })
}

/** Removes the cgroups of one node, or of the whole lab. Their processes must have ended. */
export async function removeCgroups(lab: string, node?: string): Promise<void> {
  for (const tree of cgroupTrees()) {
    for (const name of readdirSync(tree)) {
      if (node === undefined ? isCgroupOf(lab, name) : name === cgroupOf(lab, node)) await removeTree(`${tree}/${name}`)
    }
  }
}

async function removeTree(dir: string): Promise<void> {
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    if (entry.isDirectory()) await removeTree(`${dir}/${entry.name}`)
  }
  // The kernel frees a cgroup a moment after its last process has ended.
  await waitUntil({ waitingFor: () => `the cgroup ${dir} to be empty`, timeoutMs: 10_000, everyMs: 20 }, () => {
    try {
      rmdirSync(dir)
      return true
    } catch (error) {
      return hasErrno(error, 'EBUSY') ? undefined : true
    }
  })
}
