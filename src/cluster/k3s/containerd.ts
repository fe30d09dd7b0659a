/**
 * containerd's CNI folders, beyond the config.toml that K3s writes. K3s changes the network by writing other folders there. A file
 * that containerd imports wins over that, and stays as it is.
 */

import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Finding } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { Family } from '../../model/facts/family.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type About, about, firstFew, onEachNode, orFine, readAgain } from '../../model/steps/finding.ts'
import { defaultBinDir, defaultConfDir } from '../host/cni-files.ts'
import { inTwos } from '../host/lines.ts'

/** CNI folders, of configurations and of plugins alike. null: config.toml could not be read. */
export const containerdSchema = z
  .object({
    /** Those of config.toml. Without flannel it has none. */
    given: z.array(z.string()),
    /** Those of the files that it imports. */
    named: z.array(z.object({ file: z.string(), folder: z.string() })),
    /** What the running containerd says. null: it did not answer. */
    used: z.array(z.string()).nullable(),
  })
  .nullable()
type ContainerdFacts = z.infer<typeof containerdSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    containerd?: ContainerdFacts
  }
}

/** `config.cni` of `crictl info`: CniConfig in containerd's internal/cri/config/config.go. Before 2.1 it has only `binDir`. */
const cniConfig = z.object({
  cni: z.object({ confDir: z.string(), binDir: z.string().nullish(), binDirs: z.array(z.string()).nullish() }),
})

function usedIn(text: string): string[] | null {
  const member = text.trim().replace(/,$/, '')
  const cni = cniConfig.safeParse(unlessThrown(() => parseJson(`{${member}}`))).data?.cni
  return cni ? [cni.confDir, cni.binDir || [], cni.binDirs ?? []].flat() : null
}

const mostFolders = 100

export const containerdFamily: Family<ContainerdFacts> = {
  script: shellFile(import.meta.url, './read-containerd.sh'),
  parse(sections) {
    if (sections.optional('containerd.given') === null) return null
    const named = inTwos(sections.fields('containerd.named').slice(0, 2 * mostFolders))
    return {
      given: sections.lines('containerd.given').slice(0, mostFolders),
      named: named.map(([file, folder]) => ({ file, folder })),
      used: usedIn(sections.optional('containerd.used') ?? ''),
    }
  },
}

const check = about('containerd-folders', "containerd's CNI folders are those that K3s' flags set")

function importFindings({ name, containerd }: NodeFacts, here: About, harms: (folder: string) => boolean): Finding[] {
  const harming = (containerd?.named ?? []).filter(({ folder }) => harms(folder))
  return [...Map.groupBy(harming, ({ file }) => file)].map(([file, some]) =>
    here.blocks(
      `containerd on ${name} imports ${file}, which names ${firstFew(some.map(({ folder }) => folder))}. containerd would keep looking there, and new pods would get no network (k3s#9557)`,
      'remove the CNI section from that file, and from what writes it, such as the NVIDIA container toolkit; restart K3s; plan again',
    ),
  )
}

function answerFinding({ name, containerd }: NodeFacts, here: About): Finding | null {
  const look = `on ${name}, config.cni in the output of "k3s crictl info" must have the folders of K3s`
  if (containerd === undefined)
    return here.unsure(`the saved facts lack the files that containerd imports on ${name}`, readAgain)
  if (containerd === null) return here.unsure(`containerd's config.toml on ${name} could not be read`, look)
  const { given, used } = containerd
  if (used === null) return here.unsure(`containerd on ${name} did not report its CNI folders`, look)
  const expected = given.length > 0 ? given : [defaultConfDir, defaultBinDir]
  if (expected.every((folder) => used.includes(folder))) return null
  return here.blocks(
    `containerd on ${name} uses ${firstFew(used)}, but according to K3s' configuration it should use ${firstFew(expected)}`,
    `restart K3s on ${name}, so that containerd reads its files again; plan again`,
  )
}

const ownConfig = about('containerd-config', "containerd's configuration comes from K3s alone")

function templateFinding(k3s: NodeFacts['k3s'], here: About, { name }: NodeFacts): Finding | null {
  if (!k3s.containerdTemplate) return null
  return k3s.templateKeepsCni
    ? here.warns(
        "the node has a containerd template that adds to K3s' own configuration, and names no CNI directory. The move was never tested with a custom containerd template",
        'after the run, test the pods that need that template, such as those with a GPU',
      )
    : here.blocks(
        `${name} has a containerd template, config.toml.tmpl or config-v3.toml.tmpl, in /var/lib/rancher/k3s/agent/etc/containerd. Its CNI directories may not change when flannel is switched off (k3s#7999, k3s#9557)`,
        'remove the template, or only its CNI section if it extends the base template; restart K3s; plan again',
      )
}

export const containerdFollowsK3s: Rule = {
  checks: [check, ownConfig],
  about: ['ends-flannel', 'starts-flannel'],
  step: 'k3s-as-expected',
  reads: ['k3s', 'containerd'],
  when: ({ isIncident }) => !isIncident,
  find(now, { effects, made }) {
    const isBack = effects.has('starts-flannel')
    const found = onEachNode(now, 'k3s', check, (_, here, node) => {
      // A file with flannel's own folders does not hinder its return.
      const ofFiles = importFindings(node, here, (folder) => !isBack || !folder.includes('/rancher/k3s/'))
      // While K3s starts, containerd may still have the former folders.
      const isAsked = ofFiles.length === 0 && !isBack && made.length === 0
      return isAsked ? answerFinding(node, here) : ofFiles
    })
    const all = [...onEachNode(now, 'k3s', ownConfig, templateFinding), ...found]
    return orFine(all, check, 'no template, and no file that containerd imports, names other folders')
  },
  reason:
    'K3s changes the network by giving containerd other CNI folders. A template or an imported file that names folders wins over that, so new pods would get no network.',
  remedy: 'Remove the CNI section from that file, and from what writes it. Then restart K3s.',
  restsOn: { report: 'k3s#7999, k3s#9557', source: 'K3s v1.37.4, pkg/agent/templates/templates.go' },
  examples: [
    { fires: { 'a1.k3s': { containerdTemplate: true, templateKeepsCni: false } }, remedy: 'undo' },
    { in: 'trial', fires: { 'a1.containerd.named': [{ file: '99-nvidia.toml', folder: '/cni' }] }, remedy: 'undo' },
  ],
}
