import semver from 'semver'
import { isInstalledByRun } from '../../cluster/cilium/health.ts'
import {
  bestRelease,
  reportsInKnownFormat,
  testedKubernetes,
  testsKubernetes,
  versionsOf,
} from '../../cluster/cilium/releases.ts'
import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, readAgain } from '../../model/steps/finding.ts'
import { failureKeepsCilium } from './failure-policy.ts'
import type { InstalledBy } from './installers.ts'
import { jobImageKnown } from './job-image.ts'
import { managerKeptAway, noChartConfig, valuesAsDeclared, versionAsDeclared } from './ownership.ts'
import { repositoryReached } from './repository.ts'

/** Whether the inventory's installer works, and is the one that installed Cilium: two installers would fight. */
export function installerReady(facts: Facts, install: InstalledBy): Finding[] {
  const installedBy = facts.kube.cilium.chart?.by
  return [
    ...(installedBy !== undefined && installedBy !== install
      ? [
          about('cilium-installer', 'cilium.install in the inventory names the tool that installed Cilium').blocks(
            `Cilium was installed by ${installedBy}, but cilium.install in the inventory is ${install}`,
            `set cilium.install to ${installedBy}`,
          ),
        ]
      : []),
    install === 'helm' ? helmRuns(facts) : helmControllerRuns(facts),
  ]
}

/** Whether K3s' Job would install the move's chart, with the move's values. */
export function helmJobFitsMove(facts: Facts, cilium: CiliumSettings): Finding[] {
  if (cilium.install === 'helm') return []
  // To delete the object mends its policy too.
  const ofConfig = [...noChartConfig(facts), ...failureKeepsCilium(facts, 'blocks')].slice(0, 1)
  return [...ofConfig, ...repositoryReached(facts, cilium), ...jobImageKnown(facts, cilium)]
}

/** For the move: it sets all values of the release. */
export function noOtherCilium(facts: Facts): Finding[] {
  const here = about('cilium-foreign', 'no other Cilium is installed')
  return [
    facts.kube.cilium.chart === null || isInstalledByRun(facts)
      ? here.fine('yes')
      : here.blocks(
          'a Cilium is installed that did not come from migrate. The move would replace all its values',
          'copy the values that you need to cilium.values in the inventory, then uninstall that Cilium. If its agents crash: migrate plan --runbook cilium-crashloop-recovery',
        ),
  ]
}

function helmControllerRuns(facts: Facts): Finding {
  const check = about('helm-controller', "K3s' helm controller runs")
  const off = Object.values(facts.nodes).find(({ k3s }) => k3s.flags['disable-helm-controller']?.value === 'true')
  if (off === undefined) return check.fine('the helm controller is not disabled')
  return check
    .on(off.name)
    .blocks(
      `disable-helm-controller is set in ${off.k3s.flags['disable-helm-controller']?.from}, so nothing would install the HelmChart object`,
      'set cilium.install to helm in the inventory',
    )
}

function helmRuns({ operator }: Facts): Finding {
  const here = about('helm-program', 'helm runs on your machine')
  if (operator === undefined) return here.unknown('the saved facts lack "operator"', readAgain)
  const { version, error } = operator.helm
  const major = semver.coerce(version)?.major
  if (version !== null && major !== undefined && major >= 3) return here.fine(version)
  return here.blocks(
    version === null ? (error ?? 'helm did not run') : `helm's version is ${version}`,
    'install helm 3 or later, or set cilium.install to helm-chart-object in the inventory',
  )
}

const enforcedLevel = 'pod-security.kubernetes.io/enforce'

/**
 * Pod Security Admission refuses the agents, which are privileged, where a namespace enforces another level. Defaults for all
 * namespaces and admission webhooks can refuse them too. They are not read.
 */
export function agentsAdmitted({ kube }: Facts): Finding {
  const here = about('cilium-admitted', "kube-system admits Cilium's agents")
  const namespace = kube.namespaces.find(({ name }) => name === 'kube-system')
  if (namespace === undefined) return here.unknown('the namespace was not read', readAgain)
  const level = namespace.labels[enforcedLevel] ?? 'privileged'
  if (level === 'privileged') return here.fine('the namespace enforces no Pod Security Standard')
  return here.blocks(
    `the namespace enforces the Pod Security Standard "${level}", which refuses privileged pods`,
    `kubectl label namespace kube-system ${enforcedLevel}=privileged --overwrite`,
  )
}

/** Each step that restarts agents asks them what the kernel enforces, and would wait for older agents until its time is up. */
function agentsUnderstood(version: string): Finding {
  const here = about('cilium-understood', "migrate can parse what Cilium's agents report")
  // It may come from the cluster, where it can be any text.
  if (semver.coerce(version) === null)
    return here.unknown(
      `"${version}" is not a version of Cilium`,
      'set cilium.version to the version of the installed release',
    )
  return !reportsInKnownFormat(version)
    ? here.blocks(
        `the agents of Cilium ${version} report in a format that migrate can't read. migrate needs ${reportsInKnownFormat.first} or later`,
        `update Cilium to ${reportsInKnownFormat.first} or later`,
      )
    : here.fine(`Cilium ${version}`)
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

/** Whether Cilium can be uninstalled with what installed it. Otherwise it would come back, or stay in part. */
export function ciliumRemovable(facts: Facts, install: InstalledBy): Finding[] {
  const { chart, daemonSet } = facts.kube.cilium
  const here = about('cilium-uninstallable', 'Cilium can be uninstalled')
  if (chart)
    return [...managerKeptAway(facts, 'remove'), ...installerReady(facts, install), here.fine(`by ${chart.by}`)]
  if (!daemonSet) return [here.fine('Cilium is already uninstalled')]
  return [
    here.blocks(
      `Cilium's DaemonSet exists, but ${noRelease}`,
      'uninstall Cilium with the tool that installed it, then plan again',
    ),
  ]
}

/** A warning at most: Cilium relies on stable APIs, and the practice cluster shows whether this pair works. */
export function kubernetesTested(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { version } = cilium
  const { kube } = facts
  const here = about('cilium-kubernetes-version', `Cilium ${version} is tested with this Kubernetes`)
  const kubernetes = semver.coerce(kube.version)
  const tested = testedKubernetes(version)
  const tryIt = 'first test this combination on a practice cluster: migrate lab up --k3s like -i INVENTORY'
  const understood = agentsUnderstood(version)
  if (understood.level !== 'fine') return [understood]
  if (kubernetes === null || tested === undefined)
    return [here.unsure('migrate does not know which Kubernetes versions Cilium tests this release with', tryIt)]
  const [first, last] = tested
  const range = `1.${first} to 1.${last}`
  if (testsKubernetes(version, kube.version)) return [here.fine(range)]
  const best = bestRelease(versionsOf(facts))
  const other = testsKubernetes(best, kube.version)
    ? `set cilium.version in the inventory to ${best}, or ${tryIt}`
    : tryIt
  return [here.warns(`Cilium tests this release with Kubernetes ${range}, and the cluster runs ${kube.version}`, other)]
}
