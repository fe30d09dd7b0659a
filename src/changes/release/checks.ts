import semver from 'semver'
import { isInstalledByRun } from '../../cluster/cilium/health.ts'
import { reportsInKnownFormat, seriesOf, testsKubernetes } from '../../cluster/cilium/releases.ts'
import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { imagesUsable, sameImages } from '../../cluster/values/images.ts'
import { notNative, routedByTunnel } from '../../cluster/values/routing-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, readAgain } from '../../model/steps/finding.ts'
import { failureKeepsCilium, survivesFailure } from './failure-policy.ts'
import type { InstalledBy } from './installers.ts'
import { jobImageKnown, pullsJobImage } from './job-image.ts'
import { eitherOf, takeReleaseWithout } from './other-release.ts'
import { chartConfigCheck, managerKeptAway, noChartConfig, valuesAsDeclared, versionAsDeclared } from './ownership.ts'
import { reachesRepository, repositoryReached } from './repository.ts'

const sameInstaller = about('cilium-installer', 'cilium.install in the inventory names the tool that installed Cilium')

/** Whether the inventory's installer works, and is the one that installed Cilium: two installers would fight. */
export function installerReady(facts: Facts, install: InstalledBy): Finding[] {
  const installedBy = facts.kube.cilium.chart?.by ?? install
  const runs = install === 'helm' ? helmRuns(facts) : helmControllerRuns(facts)
  if (installedBy === install) return [runs]
  const detail = `Cilium was installed by ${installedBy}, but cilium.install in the inventory is ${install}`
  return [sameInstaller.blocks(detail, `set cilium.install to ${installedBy}`), runs]
}

const noForeign = about('cilium-foreign', 'no other Cilium is installed')

export const noOtherCilium = (facts: Facts): Finding =>
  facts.kube.cilium.chart === null || isInstalledByRun(facts)
    ? noForeign.fine('yes')
    : noForeign.blocks(
        'a Cilium is installed that did not come from migrate. The move would replace all its values',
        'copy the values that you need to cilium.values in the inventory, then uninstall that Cilium. If its agents crash: migrate plan --runbook cilium-crashloop-recovery',
      )

const controllerRuns = about('helm-controller', "K3s' helm controller runs")

function helmControllerRuns(facts: Facts): Finding {
  const off = Object.values(facts.nodes).find(({ k3s }) => k3s.flags['disable-helm-controller']?.value === 'true')
  if (off === undefined) return controllerRuns.fine('the helm controller is not disabled')
  return controllerRuns
    .on(off.name)
    .blocks(
      `disable-helm-controller is set in ${off.k3s.flags['disable-helm-controller']?.from}, so nothing would install the HelmChart object`,
      'set cilium.install to helm in the inventory',
    )
}

const helmWorks = about('helm-program', 'helm runs on your machine')

function helmRuns({ operator }: Facts): Finding {
  if (operator === undefined) return helmWorks.unknown('the saved facts lack "operator"', readAgain)
  const { version, error } = operator.helm
  const major = semver.coerce(version)?.major
  if (version !== null && major !== undefined && major >= 3) return helmWorks.fine(version)
  return helmWorks.blocks(
    version === null ? (error ?? 'helm did not run') : `helm's version is ${version}`,
    'install helm 3 or later, or set cilium.install to helm-chart-object in the inventory',
  )
}

const enforcedLevel = 'pod-security.kubernetes.io/enforce'

const admitted = about('cilium-admitted', "kube-system admits Cilium's agents")

/**
 * Pod Security Admission refuses the agents, which are privileged, where a namespace enforces another level. Defaults for all
 * namespaces and admission webhooks can refuse them too. They are not read.
 */
function agentsAdmitted({ kube }: Facts): Finding {
  const namespace = kube.namespaces.find(({ name }) => name === 'kube-system')
  if (namespace === undefined) return admitted.unknown('the namespace was not read', readAgain)
  const level = namespace.labels[enforcedLevel] ?? 'privileged'
  if (level === 'privileged') return admitted.fine('the namespace enforces no Pod Security Standard')
  return admitted.blocks(
    `the namespace enforces the Pod Security Standard "${level}", which refuses privileged pods`,
    `kubectl label namespace kube-system ${enforcedLevel}=privileged --overwrite`,
  )
}

const understands = about('cilium-understood', "migrate can parse what Cilium's agents report")

/** Each step that restarts agents asks them what the kernel enforces, and would wait for older agents until its time is up. */
function agentsUnderstood(version: string): Finding {
  // It may come from the cluster, where it can be any text.
  if (semver.coerce(version) === null)
    return understands.unknown(
      `"${version}" is not a version of Cilium`,
      'set cilium.version to the version of the installed release',
    )
  return !reportsInKnownFormat(version)
    ? understands.blocks(
        `the agents of Cilium ${version} report in a format that migrate can't read. migrate needs ${reportsInKnownFormat.first} or later`,
        `update Cilium to ${reportsInKnownFormat.first} or later`,
      )
    : understands.fine(`Cilium ${version}`)
}

const noRelease = 'there is no HelmChart object and no helm release named kube-system/cilium'

export const writableCheck = about('values-writable', "the values of Cilium's release can be changed")

/** Whether the release's values can be changed, and nothing else changes with them. */
export function releaseChangeable(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { install, chart: source, version } = cilium
  const { chart } = facts.kube.cilium
  if (!chart)
    return [
      writableCheck.blocks(
        noRelease,
        'change the values with the tool that installed Cilium. Restart all agents at the same time',
      ),
    ]
  // helm gets the chart at each change. A HelmChart object already contains it.
  const changesVersion = install === 'helm' && 'path' in source && chart.version !== version
  return [
    changesVersion
      ? writableCheck.blocks(
          `Cilium ${chart.version} is installed, but the inventory's chart is ${version}: the version would change too`,
          'set cilium.version and cilium.chart in the inventory to what is installed',
        )
      : writableCheck.fine(`version ${chartVersionOf(facts) ?? 'unknown'}, installed by ${chart.by}`),
    agentsUnderstood(chartVersionOf(facts) ?? version),
    ...managerKeptAway(facts, 'change'),
    ...versionAsDeclared(facts),
    ...valuesAsDeclared(facts),
    ...failureKeepsCilium(facts, 'blocks'),
    ...repositoryReached(facts, cilium),
    ...jobImageKnown(facts, cilium),
    ...installerReady(facts, install),
  ]
}

const uninstallable = about('cilium-uninstallable', 'Cilium can be uninstalled')

function ciliumRemovable(facts: Facts, install: InstalledBy): Finding[] {
  const { chart, daemonSet } = facts.kube.cilium
  if (chart)
    return [
      ...managerKeptAway(facts, 'remove'),
      ...installerReady(facts, install),
      uninstallable.fine(`by ${chart.by}`),
    ]
  const problem = daemonSet && `Cilium's DaemonSet exists, but ${noRelease}`
  const fix = 'uninstall Cilium with the tool that installed it, then plan again'
  return [uninstallable.blocksIf(problem, fix, 'Cilium is already uninstalled')]
}

const withKubernetes = about('cilium-kubernetes-version', 'this release of Cilium is tested with this Kubernetes')

export function kubernetesTested(facts: Facts, cilium: CiliumSettings): Finding {
  const [{ kube }, { version }] = [facts, cilium]
  const tested = seriesOf(version)?.kubernetes
  const tryIt = 'first test this combination on a practice cluster: migrate lab up --k3s like -i INVENTORY'
  const understood = agentsUnderstood(version)
  if (understood.level !== 'fine') return understood
  if (semver.coerce(kube.version) === null || tested === undefined)
    return withKubernetes.unsure(
      'migrate does not know which Kubernetes versions Cilium tests this release with',
      tryIt,
    )
  const [first, last] = tested
  const range = `1.${first} to 1.${last}`
  if (testsKubernetes(version, kube.version)) return withKubernetes.fine(range)
  const isUntested = (release: string) => !testsKubernetes(release, kube.version)
  return withKubernetes.warns(
    `Cilium tests this release with Kubernetes ${range}, and the cluster runs ${kube.version}`,
    eitherOf(takeReleaseWithout(isUntested, facts, cilium), tryIt),
  )
}

export const releaseSupported: Rule = {
  checks: [withKubernetes, understands],
  about: ['installs-cilium'],
  step: 'installer-ready',
  reads: ['kube', 'unit', 'k3s', 'host', 'kernel'],
  onlyAtStart: true,
  find: (now, { inventory }) => kubernetesTested(now, inventory.cilium),
  reason:
    "`migrate` can't read what older agents report. A Kubernetes that Cilium does not test only warns, because Cilium relies on stable APIs.",
  remedy: 'Take the release that the finding names, or rehearse the move.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/kubernetes/compatibility.rst' },
  examples: [{ fires: { 'kube.version': 'v1.25.16+k3s4' }, remedy: 'undo' }],
}

export const noCiliumYet: Rule = {
  checks: [noForeign, notNative],
  about: ['installs-cilium'],
  step: 'installer-ready',
  reads: ['kube', 'unit', 'k3s'],
  onlyAtStart: true,
  find: (now) => [
    noOtherCilium(now),
    ...(backendOf(now) === 'host-gw'
      ? []
      : [routedByTunnel(now, "the move would switch Cilium's agents back to a tunnel one by one")]),
  ],
  reason: 'A move sets all values of the release, so it would replace those of a Cilium that is installed already.',
  remedy: 'Copy the values that you need to `cilium.values`, and uninstall that Cilium.',
  restsOn: { own: 'the steps that install Cilium' },
  examples: [{ fires: { 'kube.cilium.config': { 'routing-mode': 'native' } }, remedy: 'undo' }],
}

export const installerWorks: Rule = {
  checks: [
    controllerRuns,
    helmWorks,
    sameInstaller,
    chartConfigCheck,
    survivesFailure,
    reachesRepository,
    pullsJobImage,
    sameImages,
    admitted,
  ],
  accepts: { 'chart-unreachable': "the run begins although `curl` on a server can't reach the chart's repository" },
  about: ['installs-cilium'],
  step: 'installer-ready',
  reads: ['kube', 'operator', 'k3s', 'images', 'installation'],
  onlyAtStart: true,
  find: (now, { inventory: { cilium } }) => [
    ...installerReady(now, cilium.install),
    // To delete the object mends its policy too.
    ...(cilium.install === 'helm' ? [] : [...noChartConfig(now), ...failureKeepsCilium(now, 'blocks')].slice(0, 1)),
    ...repositoryReached(now, cilium),
    ...jobImageKnown(now, cilium),
    ...imagesUsable(now, cilium),
    agentsAdmitted(now),
  ],
  reason:
    "K3s' helm controller, or helm on your machine, must get the chart and its images, and install it with the plan's values alone. `kube-system` must admit privileged pods.",
  remedy: 'Do what the finding says, or choose the other installer in `cilium.install`.',
  restsOn: { own: 'the steps that install Cilium' },
  examples: [
    {
      fires: { 'kube.namespaces.3.labels': { [enforcedLevel]: 'baseline' } },
      remedy: { 'kube.namespaces.3.labels': { [enforcedLevel]: 'privileged' } },
    },
  ],
}

export const ciliumCanBeRemoved: Rule = {
  checks: [uninstallable, notNative],
  accepts: { 'manifest-applied:FILE': 'the next start of K3s applies this manifest, and installs Cilium again' },
  about: ['removes-cilium'],
  step: 'cilium-removable',
  reads: ['kube', 'operator', 'installation', 'obstacles', 'unit', 'k3s', 'handover', 'manifests'],
  find: (now, { inventory }) => [
    ...ciliumRemovable(now, inventory.cilium.install),
    routedByTunnel(now, "migrate can't tell the routes that Cilium leaves behind from your own routes"),
  ],
  reason:
    'Only the tool that installed Cilium can uninstall it, and a tool that manages it would bring it back. The routes of native routing look like your own.',
  remedy: 'Pause that tool, set `cilium.install`, and change to a tunnel first.',
  restsOn: { own: 'the steps cilium-uninstalled and cilium-leftovers' },
  examples: [{ in: 'to-flannel', fires: { 'kube.cilium.config.routing-mode': 'native' }, remedy: 'undo' }],
}
