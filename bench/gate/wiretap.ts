import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { macOf, namespaceOf } from '../../src/lab/layout.ts'
import { sidesOf } from '../in-place/workload.ts'

const countsSchema = z.object({ frames: z.int(), marked: z.int(), missed: z.int() })
export type EndTap = () => Promise<z.infer<typeof countsSchema>>

/** Counts the frames between the probe's two nodes, until the function that it returns is called. */
export async function tapWire(lab: Lab): Promise<EndTap> {
  const { here, there } = sidesOf(lab)
  const addresses = [there.address, here.address]
  const script = [join(import.meta.dirname, 'wiretap.py'), there.name, ...addresses.map(macOf), ...addresses]
  const tap = spawn('nsenter', [`--net=/run/netns/${namespaceOf(lab.name, 'bridge')}`, 'python3', ...script])
  await once(tap.stdout, 'readable')
  const said = text(tap.stdout)
  return async () => {
    tap.stdin.end()
    return countsSchema.parse(JSON.parse(await said))
  }
}
