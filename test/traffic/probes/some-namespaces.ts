/** Two nodes and their pods as network namespaces, which last from one command to the next. Needs root. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished } from 'vitest'
import { ended } from '../../collect/machine.ts'
import { visited } from '../../support/program.ts'
import { raceOptions, showRaces, withRaceDetector } from '../../support/race-detector.ts'

/** For every node but the first. */
const ownRun = 'mkdir -p /mnt/$0/netns; mount --rbind /run/netns /mnt/$0/netns; mount --rbind /mnt/$0 /run; exec "$@"'

/** Runs `setup` in namespaces with an empty /run, /mnt and /var/lib. It makes the nodes with `ip netns add`. All ends with the test. */
export async function someNamespaces(names: string[], setup: string, { findsRaces = false } = {}) {
  const script = `set -e
export PATH=$PATH:/usr/sbin:/sbin
for folder in /run /mnt /var/lib; do mount -t tmpfs tmpfs $folder; done
# The nodes' program has a PATH of its own.
mkdir /mnt/bin; mount --bind /mnt/bin /usr/local/sbin
${setup}
echo ready; read _`
  const options = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const holder = spawn('unshare', [...options, 'sh', '-c', script], { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void holder.stdin.end())
  const [said] = await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')])
  if (String(said) !== 'ready\n') throw new Error(`the setup failed: ${said}`)
  const inside = ['nsenter', `--mount=/proc/${holder.pid}/ns/mnt`, `--pid=/proc/${holder.pid}/ns/pid_for_children`]
  const enter = (netns: string) => [
    ...inside,
    ...(names.indexOf(netns) > 0 ? ['unshare', '--mount', 'sh', '-ec', ownRun, netns] : []),
    'nsenter',
    `--net=/run/netns/${netns}`,
    'env',
    `GORACE=${raceOptions}`,
    `PATH=/mnt/bin:${process.env.PATH}:/usr/sbin:/sbin`,
  ]
  const bare = (name: string) => ({ name, run: ({ argv, stdin = '' }) => ended([...enter(name), ...argv], stdin) })
  const sh = async (netns: string, text: string): Promise<string> => {
    const outcome = await ended([...enter(netns), 'sh', '-ec', text], '')
    if (outcome.kind !== 'exited' || outcome.code !== 0) throw new Error(outcome.stderr)
    return outcome.stdout
  }
  if (findsRaces) onTestFinished(async () => expect(await sh(names[0], showRaces)).toBe(''))
  return { nodes: visited(names, (name) => (findsRaces ? withRaceDetector(bare(name)) : bare(name))), bare, sh }
}
