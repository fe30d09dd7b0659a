import { posix } from 'node:path'
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { isMove } from '../../cluster/cilium/before-move.ts'
import { isInstalledByRun } from '../../cluster/cilium/health.ts'
import type { CniFacts } from '../../cluster/host/cni.ts'
import { conflistPath, conflistText, defaultConfDir } from '../../cluster/host/cni-files.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { usesPortmap } from '../../cluster/values/values.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf, onEachNode, orFine } from '../../model/steps/finding.ts'

export const cniFoldersAgree: Rule = {
  checks: [about('cni-folders', 'all nodes have their CNI files in the same folders')],
  about: ['moves-node-by-node'],
  step: 'cni-dirs',
  reads: ['k3s'],
  onlyAtStart: true,
  find({ nodes }, _run, here) {
    const places = Map.groupBy(Object.values(nodes), ({ k3s: { cni } }) => `${cni.confDir} and ${cni.binDir}`)
    if (places.size === 1) return here.fine([...places.keys()].join())
    const listed = [...places].map(([place, some]) => `${place} on ${firstFew(some.map(({ name }) => name))}`)
    return here.blocks(
      `the folders differ: ${listed.join('; ')}`,
      'install the same K3s release on all nodes. Or use --runbook k3s-flannel-to-cilium, which allows different folders',
    )
  },
  reason:
    "Beside flannel, Cilium writes into K3s' CNI folders. They differ between releases of K3s, and Cilium's chart has one for all nodes.",
  remedy: 'Install the same release of K3s on all nodes, or use another runbook.',
  restsOn: { source: 'Cilium v1.19.6, `cni.confPath` and `cni.binPath` in install/kubernetes/cilium/values.yaml' },
  examples: [{ in: 'live', fires: { 'a1.k3s.cni.binDir': '/var/lib/rancher/k3s/data/current/bin' }, remedy: 'undo' }],
}

/** Those of K3s' own configuration, and Cilium's. */
const expectedPlugins = ['flannel', 'portmap', 'bandwidth', 'cilium-cni', 'cni-migrate']
const plugin = z.object({ type: z.string() })
const configuration = z.union([z.object({ plugins: z.array(plugin) }), plugin.transform((one) => ({ plugins: [one] }))])

/** The plugins of a CNI configuration; null: it is none. */
const pluginsIn = (text: string): string[] | null =>
  unlessThrown(() => configuration.parse(parseJson(text)).plugins.map(({ type }) => type)) ?? null

/** Configurations in a folder, in the order in which containerd reads them: the first one decides. */
const configurationsIn = ({ files }: CniFacts, folder: string) =>
  Object.values(files)
    .filter(
      ({ path, type }) => type !== 'dir' && posix.dirname(path) === folder && /\.(conf|conflist|json)$/.test(path),
    )
    .sort((a, b) => (a.path < b.path ? -1 : 1))

const usesCiliums = about('cni-config', "containerd will use Cilium's CNI configuration")

function cniFolderReady(facts: Facts, inventory: Inventory): Finding[] {
  const wanted = pluginsIn(conflistText(usesPortmap(facts, inventory))) ?? []
  const found = onEachNode(facts, 'cni', usesCiliums, (cni, here, { name, k3s }) => {
    if (!runsFlannel({ k3s })) return null
    const configurations = configurationsIn(cni, defaultConfDir)
    const others = configurations.filter(({ path }) => path > conflistPath).map(({ path }) => path)
    const blockers = configurations.flatMap(({ path, text }) => {
      if (path < conflistPath)
        return here.blocks(
          `${path} sorts before Cilium's CNI configuration by name, so pods would get that network`,
          `on ${name}, move that file to another folder. K3s with flannel does not read it`,
        )
      if (path !== conflistPath || String(pluginsIn(text ?? '')) === String(wanted)) return []
      return here.blocks(
        `${path} is left from another installation: it does not have the plugins ${wanted.join(' and ')}`,
        `on ${name}: rm ${path}. K3s with flannel does not read it`,
      )
    })
    if (others.length === 0 || keepsOthers.safeParse(inventory.cilium.values).success) return blockers
    const renamed = here.harms(
      namesOf('cni-renamed', others),
      `Cilium will rename ${firstFew(others)} to *.cilium_bak. Podman or nerdctl may need these CNI configurations`,
      'if a program needs them, set cni.exclusive to false under cilium.values in the inventory',
    )
    return [...blockers, renamed]
  })
  return orFine(found, usesCiliums, `nothing else is in ${defaultConfDir}`)
}

const keepsOthers = z.object({ cni: z.object({ exclusive: z.literal(false) }) })

const ownPlugins = about('cni-plugins', "pods use no CNI plugins besides K3s' own")

function noOtherPlugins(facts: Facts): Finding[] {
  const found = onEachNode(facts, 'cni', ownPlugins, (cni, here, node) => {
    const [first] = configurationsIn(cni, node.k3s.cni.confDir)
    // Another CNI in place of flannel is judged by K3s' flags. To remove its plugin would cut its pods off.
    if (first === undefined || !(runsFlannel(node) || isInstalledByRun(facts))) return null
    const plugins = first.text === null ? null : pluginsIn(first.text)
    if (plugins === null)
      return here.unknown(`${first.path} cannot be read as a CNI configuration`, 'check that file yourself')
    const others = plugins.filter((type) => !expectedPlugins.includes(type))
    if (others.length === 0) return []
    return here.blocks(
      `${first.path} has ${others.join(' and ')}. Under Cilium, pods would start without that plugin`,
      'remove the plugin before the run: Istio and Linkerd can use init containers instead. After the run, install it again for /etc/cni/net.d, with cni.exclusive: false in the values of Cilium',
    )
  })
  return orFine(found, ownPlugins, 'no configuration that containerd uses names another plugin')
}

export const cniConfigurationFits: Rule = {
  checks: [ownPlugins, usesCiliums],
  accepts: { 'cni-renamed:FILE': "Cilium renames another program's CNI configuration" },
  about: ['ends-trial', 'restarts-pods'],
  step: 'pods-can-move',
  reads: ['cni', 'k3s', 'kube'],
  when: isMove,
  find: (now, { inventory, made }) => [
    ...noOtherPlugins(now),
    // The run writes its own files into that folder.
    ...cniFolderReady(now, inventory).filter(({ accept }) => made.length === 0 || accept !== undefined),
  ],
  reason:
    "Cilium's CNI configuration lacks the plugins of Istio, Linkerd or Multus, so pods would start without them. Without flannel, containerd reads the first file in `/etc/cni/net.d`, and Cilium renames the others.",
  remedy: 'Remove the plugin, or move the file away. To keep a file, set `cni.exclusive: false` under `cilium.values`.',
  restsOn: { source: 'Cilium v1.19.6, daemon/cmd/cni/config.go' },
  examples: [
    {
      fires: {
        'a1.cni.files': {
          '/etc/cni/net.d/87-podman.conflist': {
            path: '/etc/cni/net.d/87-podman.conflist',
            type: 'file',
            sizeBytes: 2,
            mode: 420,
            text: '{}',
            sha256: null,
          },
        },
      },
      remedy: { 'inventory.cilium.values.cni.exclusive': false },
    },
  ],
}
