import { z } from 'zod'
import { run } from '../base/program.ts'

/** Programs on the operator's own machine. Read only if they will be used. */
export const operatorSchema = z.object({
  helm: z.object({
    /** Such as `v3.19.0`; null: no helm that works. */
    version: z.string().nullable(),
    /** Why helm does not work. */
    error: z.string().nullable(),
  }),
})
export type OperatorFacts = z.infer<typeof operatorSchema>

declare module '../model/facts/facts.ts' {
  interface Facts {
    /** Absent if nothing on the operator's machine is used. */
    operator?: OperatorFacts
  }
}

/** Asks the `helm` on PATH for its version. */
export async function readOperator(): Promise<OperatorFacts> {
  const { code, stdout, stderr } = await run(['helm', 'version', '--template', '{{.Version}}'], {
    signal: AbortSignal.timeout(20_000),
  })
  const version = stdout.trim()
  if (code === 0 && version !== '') return { helm: { version, error: null } }
  const error = code === 127 ? 'there is no helm on your PATH' : stderr.trim() || `helm version exited with ${code}`
  return { helm: { version: null, error } }
}
