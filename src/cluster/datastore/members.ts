/** etcd's own list of its members, as K3s prints it at `/db/info`. It also has members whose server and Node are long gone. */
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'

/** etcd advises at most seven. */
const mostMembers = 64

/** Advice puts a name and an address into commands. A member that has never started has no name. */
export const membersSchema = z
  .array(
    z.object({
      name: z.string().regex(/^[\w.-]{0,300}$/),
      address: z.string().regex(/^[\w.:-]{1,253}$/),
      isLearner: z.boolean(),
    }),
  )
  .min(1)
  .max(mostMembers)
export type Member = z.infer<typeof membersSchema>[number]

export const memberText = ({ name, address }: Member): string => `${name || 'without a name'} at ${address}`

const answerSchema = z.object({
  members: z.array(
    z.object({ name: z.string().default(''), peerURLs: z.array(z.string()), isLearner: z.boolean().default(false) }),
  ),
})

/** null: the answer is no such list. */
export function parseMembers(answer: string): Member[] | null {
  const listed = answerSchema.safeParse(unlessThrown(() => parseJson(answer))).data?.members
  const members = listed?.map(({ name, peerURLs: [url = ''], isLearner }) => ({
    name,
    address: URL.parse(url)?.hostname.replace(/^\[|\]$/g, ''),
    isLearner,
  }))
  return membersSchema.safeParse(members).data ?? null
}
