import { z } from 'zod'
import type { Ended } from '../../../src/base/program.ts'
import type { FaultPoint } from '../../../src/engine/fault-point.ts'
import type { Lab } from '../../../src/lab/lab.ts'

/** Runs `migrate` on the operator's side. `killAt`: the fault point that kills it, like a power cut. */
export function migrate(
  lab: Lab,
  args: readonly string[],
  killAt?: FaultPoint | `${FaultPoint}:${string}`,
): Promise<Ended> {
  const env = { MIGRATE_INVENTORY: lab.inventoryFile, ...(killAt === undefined ? {} : { MIGRATE_FAULT_POINT: killAt }) }
  return lab.run(['migrate', ...args], { env })
}

/** As `migrate`, for commands that must succeed. Returns stdout, or throws with the last lines of the output. */
export async function mustMigrate(lab: Lab, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await migrate(lab, args)
  if (code === 0) return stdout
  throw new Error(`migrate ${args.join(' ')} exited with ${code}:\n${lastLines(stdout)}\n${stderr}`)
}

const lastLines = (text: string) => text.trimEnd().split('\n').slice(-25).join('\n')

/** Exit code of a program that was killed with SIGKILL. */
export const killed = 128 + 9

const planSchema = z.looseObject({
  changesDigest: z.string(),
  steps: z.array(
    z.looseObject({
      stepId: z.string(),
      phaseId: z.string(),
      kind: z.string(),
      tasks: z.array(
        z.looseObject({
          target: z.string(),
          rendering: z.looseObject({
            diffs: z
              .array(
                z.looseObject({ subject: z.string(), before: z.string().nullable(), after: z.string().nullable() }),
              )
              .default([]),
          }),
        }),
      ),
    }),
  ),
})
type PlanJson = z.infer<typeof planSchema>

export async function planOf(lab: Lab, ...args: string[]): Promise<PlanJson> {
  return planSchema.parse(JSON.parse(await mustMigrate(lab, 'plan', '--json', ...args)))
}
