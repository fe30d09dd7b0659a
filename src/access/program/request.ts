/** Requests for the nodes' program. Each subject defines its own with zod, and `npm run schema` writes Go's types from that. */
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Command, Node } from '../ssh/node.ts'
import { mustRun, scriptWithInput } from '../ssh/run.ts'
import { programDigests } from './builds.ts'

export const address = z.string().meta({ go: 'netip.Addr' })
export const range = z.string().meta({ go: 'netip.Prefix' })
export const ms = z.int().min(0).max(1e13)
export const nothing = z.object({})

export const request = <Given extends z.ZodObject, Answer extends z.ZodObject>(given: Given, answer: Answer) => ({
  given,
  answer,
})

export type Requests = Readonly<Record<string, { given: z.ZodObject; answer: z.ZodObject }>>

/** For a script that includes find.sh. Send it with `needsProgram`. */
export const withDigests = (script: string): string => `digests='${Object.values(programDigests).join(' ')}'\n${script}`

const askScript = withDigests(shellFile(import.meta.url, './ask.sh'))

/** This machine's clock has fractions of a millisecond. */
export const requestText = (given: object): string =>
  JSON.stringify(given, (_key, value: unknown) => (typeof value === 'number' ? Math.round(value) : value))

/** Other lines may come first, such as a greeting at login. @throws FailedError */
export function answerIn<Answer extends z.ZodObject>(node: string, name: string, answer: Answer, said: string) {
  try {
    return answer.parse(JSON.parse(said.trimEnd().split('\n').at(-1) ?? ''))
  } catch (error) {
    throw new FailedError(`${node} gave the request "${name}" an answer that can't be read`, { host: node }, error)
  }
}

/** The function that sends these requests. It throws as `mustRun` does. */
export const asking =
  <All extends Requests>(requests: All) =>
  async <Name extends keyof All & string>(
    node: Node,
    name: Name,
    given: z.input<All[Name]['given']>,
    how: Pick<Command, 'mode' | 'timeoutMs' | 'maxOutputBytes'>,
  ): Promise<z.output<All[Name]['answer']>> => {
    const command = { ...scriptWithInput(name, askScript, [], requestText(given)), ...how, needsProgram: true }
    const { answer } = requests[name] as All[Name]
    return answerIn<All[Name]['answer']>(node.name, name, answer, (await mustRun(node, command)).stdout)
  }
