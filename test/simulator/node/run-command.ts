import type { ClusterState, NodeState, SentCommand } from '../cluster/state.ts'
import { type Ended, failed, type Handler } from './answer.ts'
import { factScripts } from './facts.ts'
import { filePrograms, fileScripts } from './files.ts'
import { flowScripts } from './flows.ts'
import { guardScripts } from './guard.ts'
import { handoverScripts } from './handover.ts'
import { lockScripts } from './locks.ts'
import { probeScripts } from './probe.ts'
import { changeScripts, programs } from './programs.ts'
import { recognise } from './script.ts'

const scripts: Readonly<Record<string, Handler>> = {
  ...factScripts,
  ...fileScripts,
  ...lockScripts,
  ...flowScripts,
  ...guardScripts,
  ...handoverScripts,
  ...probeScripts,
  ...changeScripts,
}
const allPrograms: Readonly<Record<string, Handler>> = { ...filePrograms, ...programs }

/** A command on a simulated node. What it does not know it refuses loudly: that is a fault of the simulator. */
export function runCommand(state: ClusterState, node: NodeState, command: SentCommand): Ended {
  if (command.needsProgram && node.lacksProgram && node.diskFull)
    return failed('the program in /var/lib/rancher/k3s/data/cni-migrate has a wrong SHA-256. Is that disk full?')
  const call = recognise(command)
  if (call.kind === 'torn')
    return { code: 2, stdout: '', stderr: 'sh: Syntax error: end of file unexpected', tookMs: 5 }
  const [handlers, name, args] =
    call.kind === 'script' ? [scripts, call.name, call.args] : [allPrograms, call.argv[0] ?? '', call.argv.slice(1)]
  const handler = handlers[name]
  if (!handler)
    throw new Error(`the simulator does not know the ${call.kind} ${name}: ${command.argv.join(' ').slice(0, 200)}`)
  return handler(state, node, { args, input: call.input, text: call.kind === 'script' ? call.text : '' })
}
