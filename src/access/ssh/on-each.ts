import { MigrateError } from '../../base/errors.ts'
import { allEnded } from '../../engine/all-ended.ts'

/** A node that fails stops no other. @returns the results, and why some are missing */
export async function onEach<T extends object | null>(names: readonly string[], work: (node: string) => Promise<T>) {
  const caught = (error: unknown) => {
    if (!(error instanceof MigrateError)) throw error
    return error.message
  }
  const all = await allEnded(names.map((node) => work(node).catch(caught)))
  const done = all.filter((one): one is Awaited<T> => typeof one !== 'string')
  return { done, problems: all.filter((one) => typeof one === 'string') }
}
