import { textOf } from '../../access/ssh/text.ts'
import { FailedError } from '../../base/errors.ts'
import { type RulesetName, rulesetNames } from '../../cluster/netfilter/facts.ts'
import { parseIpsets, printIpsets } from '../../cluster/netfilter/ipset.ts'
import { returnScript } from '../../cluster/netfilter/removal.ts'
import { parse } from '../../cluster/netfilter/ruleset.ts'
import type { Finding, Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { readNode, type World } from '../../model/steps/world.ts'
import { changeRules, changeSets, netfilterPurged, type PurgeChange, purgeOf } from './purge.ts'

const kubeRouterGoneCheck = about('kube-router-gone', 'nothing of kube-router is left')

/**
 * Removes kube-router's rules and ipsets where its controller was switched off earlier and left them (k3s#7244). K3s would not
 * write them again, so undo restores them from the run's backup, each in its old place.
 */
export const frozenRulesPurged: Operation<Facts, World, undefined, PurgeChange> = {
  ...netfilterPurged,
  name: 'netfilter.frozen-rules-purged',
  diff: (facts, target) => netfilterPurged.diff(facts, target, { owner: 'kube-router' }),
  undo: { how: "restore the rules and ipsets from the run's backup", run: restore },
}

/** Per node: whether nothing of kube-router is left, and nothing has written its rules again. */
export function kubeRouterGone(facts: Facts): Finding[] {
  return Object.values(facts.nodes).map((node) => {
    const here = kubeRouterGoneCheck.on(node.name)
    const left = purgeOf(node, 'kube-router')
    return here.blocksIf(
      left && `still to do: ${netfilterPurged.render(left).summary}`,
      'something writes these rules again: find out what still runs kube-router',
      'no rules or ipsets',
    )
  })
}

async function savedText(world: World, target: string, name: string): Promise<string> {
  const bytes = await world.backups.get(target, name)
  if (bytes === null) throw new FailedError(`the run's folder has no backup of ${name}`, { host: target })
  return textOf(bytes)
}

const netfilterNow = async (world: World, target: string) => (await readNode(world, ['netfilter'], target)).netfilter

/** Restores missing ipsets. Must run before the rules are restored, which name them. */
async function restoreSets(world: World, target: string, names: readonly string[]): Promise<void> {
  const saved = parseIpsets(await savedText(world, target, 'ipsets.save'), `${target}: the backup ipsets.save`)
  const present = new Set(parseIpsets((await netfilterNow(world, target)).ipsets).map(({ name }) => name))
  const missing = saved.filter(({ name }) => names.includes(name) && !present.has(name))
  if (missing.length === 0) return
  await changeSets(world.nodes.get(target), printIpsets(missing))
}

/** The input for iptables-restore that puts missing rules back, by rule set. */
async function missingRules(world: World, target: string, change: PurgeChange): Promise<[RulesetName, string][]> {
  const { rulesets } = await netfilterNow(world, target)
  const scripts: [RulesetName, string][] = []
  for (const name of rulesetNames) {
    const removal = change.rulesets[name]
    if (removal === undefined) continue
    const saved = parse(await savedText(world, target, `${name}.rules`), `${target}: the backup ${name}.rules`)
    const script = returnScript(saved, parse(rulesets[name] ?? '', `${target}: ${name}`), removal)
    if (script !== '') scripts.push([name, script])
  }
  return scripts
}

async function restore(world: World, target: string, change: PurgeChange): Promise<void> {
  await restoreSets(world, target, change.ipsets)
  for (const [name, script] of await missingRules(world, target, change))
    await changeRules(world.nodes.get(target), 'iptables-return', name, script)
  const left = (await missingRules(world, target, change)).map(([name]) => name)
  if (left.length > 0) throw new FailedError(`some rules of ${left.join(', ')} were not restored`, { host: target })
}
