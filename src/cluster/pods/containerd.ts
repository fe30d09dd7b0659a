/**
 * What containerd has on a node: pod sandboxes, containers and images. Each is null while containerd does not answer.
 */

import { z } from 'zod'
import { reportedIp } from '../../access/reported-ip.ts'
import { listOf } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { parseSectionJson } from '../../model/facts/sections.ts'

/*
 * k3s crictl inspectp took 0.5 s for one sandbox and 1.7 s for 34, and prints none if one is gone. So each is inspected
 * once.
 */

const sandboxSchema = z.object({
  id: z.string(),
  namespace: z.string(),
  name: z.string(),
  uid: z.string(),
  ready: z.boolean(),
  createdMs: z.number(),
  /** Path of its network namespace. null: it uses the node's. '': not known, as for a sandbox that is not ready. */
  netns: z.string().nullable(),
  ip: z.string().nullable(),
})
export const sandboxesSchema = z.array(sandboxSchema).nullable()
export type Sandbox = z.infer<typeof sandboxSchema>
export type SandboxesFacts = z.infer<typeof sandboxesSchema>

/** Containers that may run, each with the uid of its pod. */
export const containersSchema = z.array(z.object({ podUid: z.string(), name: z.string() })).nullable()
type ContainersFacts = z.infer<typeof containersSchema>

/** Tags and digests of the images on the node. */
export const imagesSchema = z.array(z.string()).nullable()
type ImagesFacts = z.infer<typeof imagesSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    sandboxes: SandboxesFacts
    containers?: ContainersFacts
    images: ImagesFacts
  }
}

/** `crictl pods -o json` */
const podsOutput = z.object({
  items: listOf(
    z.object({
      id: z.string(),
      metadata: z.object({ name: z.string(), namespace: z.string(), uid: z.string() }),
      state: z.string(),
      /** Nanoseconds since 1970. Negative while containerd still makes the sandbox. */
      createdAt: z.string().regex(/^-?\d+$/),
    }),
  ).nullish(),
})

/** `crictl inspectp -o json` */
const inspectpOutput = z.object({
  status: z.object({
    id: z.string(),
    network: z.object({ ip: z.string().nullish() }).nullish(),
    linux: z
      .object({
        namespaces: z.object({ options: z.object({ network: z.union([z.string(), z.number()]).nullish() }) }).nullish(),
      })
      .nullish(),
  }),
  info: z
    .object({
      runtimeSpec: z
        .object({
          linux: z
            .object({ namespaces: listOf(z.object({ type: z.string(), path: z.string().nullish() })).nullish() })
            .nullish(),
        })
        .nullish(),
    })
    .nullish(),
})

/** crictl prints a list of objects since 1.31, and one object after the other before. */
const jsonValues = (name: string, text: string): unknown[] =>
  // Within a value, a line break never stands between two brackets like these.
  [parseSectionJson(name, `[${text.replace(/([}\]])\n(?=[{[])/g, '$1,')}]`)].flat(2)

/** Its network does not change again while its state stays: it has got its address, or given it back. */
const isSettled = ({ id, ready, netns, ip }: Sandbox): boolean =>
  /^[0-9a-f]{12}/.test(id) && (ready ? netns === null || (netns !== '' && ip !== null) : ip === null)

/** So many fit into one argument many times over. */
const mostKnown = 1_000

/** The argument that spares read-sandboxes.sh the sandboxes that were read before. */
export function knownSandboxes(before: SandboxesFacts | undefined): string[] {
  const known = (before ?? []).filter(isSettled).slice(0, mostKnown)
  return known.length === 0 ? [] : [known.map(({ id, ready }) => `,${id.slice(0, 12)}${ready ? '+' : '-'}`).join('')]
}

function networkOf({ status, info }: z.infer<typeof inspectpOutput>): Pick<Sandbox, 'netns' | 'ip'> {
  const namespaces = info?.runtimeSpec?.linux?.namespaces ?? []
  const onHost = status.linux?.namespaces?.options.network === 'NODE'
  return {
    netns: onHost ? null : (namespaces.find((one) => one.type === 'network')?.path ?? ''),
    ip: reportedIp(status.network?.ip),
  }
}

export const sandboxesFamily: Family<SandboxesFacts> = {
  script: shellFile(import.meta.url, './read-sandboxes.sh'),
  parse(sections, about) {
    const text = sections.optional('sandboxes.list')
    const details = sections.optional('sandboxes.inspect')
    if (text === null || details === null) return null
    const byId = new Map(
      jsonValues('sandboxes.inspect', details).map((value) => {
        const one = inspectpOutput.parse(value)
        return [one.status.id, networkOf(one)] as const
      }),
    )
    const known = new Map(about.sandboxes?.filter(isSettled).map((one) => [one.id, one]))
    return (podsOutput.parse(parseSectionJson('sandboxes.list', text)).items ?? []).flatMap((item) => {
      const ready = item.state === 'SANDBOX_READY'
      const before = known.get(item.id)
      const network = byId.get(item.id) ?? (before?.ready === ready ? before : undefined)
      // It ended between the two commands, or has not begun.
      if (!network || item.createdAt.startsWith('-')) return []
      const createdMs = Number(BigInt(item.createdAt) / 1_000_000n)
      return [{ id: item.id, ...item.metadata, ready, createdMs, netns: network.netns, ip: network.ip }]
    })
  },
}

/** `crictl ps -a -o json` */
const psOutput = z.object({
  containers: listOf(
    z.object({
      metadata: z.object({ name: z.string() }),
      state: z.string(),
      /** Absent when somebody created the container by hand. */
      labels: z.object({ 'io.kubernetes.pod.uid': z.string().nullish() }).nullish(),
    }),
  ).nullish(),
})

export const containersFamily: Family<ContainersFacts> = {
  script: `
emit containers.list crictl_in 20 ps -a -o json
`,
  parse(sections) {
    const text = sections.optional('containers.list')
    if (text === null) return null
    return (psOutput.parse(parseSectionJson('containers.list', text)).containers ?? []).flatMap(
      ({ metadata, state, labels }) => {
        const podUid = labels?.['io.kubernetes.pod.uid']
        // In the states "created" and "unknown" a container may still run.
        return state === 'CONTAINER_EXITED' || !podUid ? [] : [{ podUid, name: metadata.name }]
      },
    )
  },
}

/** `crictl images -o json` */
const imagesOutput = z.object({
  images: listOf(
    z.object({ repoTags: listOf(z.string()).nullish(), repoDigests: listOf(z.string()).nullish() }),
  ).nullish(),
})

export const imagesFamily: Family<ImagesFacts> = {
  script: `
emit images.list crictl_in 30 images -o json
`,
  parse(sections) {
    const text = sections.optional('images.list')
    if (text === null) return null
    const { images } = imagesOutput.parse(parseSectionJson('images.list', text))
    return (images ?? []).flatMap((image) => [...(image.repoTags ?? []), ...(image.repoDigests ?? [])])
  },
}
