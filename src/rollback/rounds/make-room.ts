import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { World } from '../../model/steps/world.ts'

const source = shellFile(import.meta.url, './make-room.sh')

const madeRoom: Readonly<Record<string, string>> = {
  run: '/run was full. migrate made /run 64 MiB larger, until the next boot',
  disk: "the disk was full. Cilium's CNI plugin was deleted to make room, so new pods start there only on flannel",
}

/** Only for a node that returns to flannel after the commit. */
export async function makeRoom(world: World, target: string, task: TaskContext): Promise<void> {
  const { stdout } = await mustWrite(world.nodes.get(target), script('make-room', source, []), 60_000)
  const made = Object.entries(madeRoom).filter(([place]) => stdout.split('\n').includes(place))
  for (const [place, message] of made) await task.note(`room ${place} ${target}`, `${target}: ${message}`)
}
