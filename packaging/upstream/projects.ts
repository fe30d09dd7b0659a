/** What we depend on in K3s and Cilium. A file that a comment of our code names needs no entry here. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TracedTrait } from '../../src/base/releases.ts'
import * as ofCilium from '../../src/cluster/cilium/release-table.ts'
import * as ofK3s from '../../src/cluster/k3s/release-table.ts'
import type { Project } from './check.ts'

const root = join(import.meta.dirname, '../..')

/** Our code, by path. The tables name commits instead. */
export const ourSources = (): Record<string, string> =>
  Object.fromEntries(
    globSync(['src/**/*.{ts,sh,awk}', 'node-program/internal/**/*.go'], { cwd: root })
      .filter((file) => !/(_test\.go|release-table\.ts)$/.test(file))
      .map((file) => [file, readFileSync(join(root, file), 'utf8')]),
  )

const traitsOf = (table: object): Record<string, TracedTrait> =>
  Object.fromEntries(Object.entries(table).filter(([, value]) => typeof value === 'function' && 'commits' in value))

export const k3s: Project = {
  name: 'K3s',
  table: 'src/cluster/k3s/release-table.ts',
  traits: traitsOf(ofK3s),
  oldest: '1.20.0',
  tested: 'v1.37.4+k3s1',
  dependencies: [
    { paths: ['pkg/cli/cmds'], lines: /\b(Name|Aliases|EnvVars|Value):/, ours: 'src/cluster/k3s/known-flags.ts' },
    { paths: ['go.mod'], lines: /\/kube-router\b/, ours: 'src/cluster/netfilter/, node-program/internal/handover/' },
    { paths: ['pkg/agent/netpol/netpol.go'], ours: 'src/cluster/k3s/kube-router-checks.ts' },
    { paths: ['go.mod'], lines: /\/flannel-io\//, ours: 'src/cluster/flannel/' },
    { paths: ['go.mod'], lines: /\/containerd\/containerd\/v\d+ =>/, ours: 'src/cluster/k3s/containerd.ts' },
    { paths: ['go.mod'], lines: /\/helm-controller\b/, ours: 'src/changes/release/' },
    { paths: ['go.mod'], lines: /\/etcd\/server\/v\d+ =>/, ours: 'src/cluster/datastore/' },
    { paths: ['go.mod'], lines: /k8s\.io\/kubernetes =>/, ours: 'src/moves/gentle-restart/, src/cluster/netfilter/' },
    { paths: ['pkg/etcd/snapshot_handler.go'], ours: 'src/cluster/datastore/etcd-snapshot.ts' },
    { paths: ['manifests'], ours: 'src/cluster/k3s/manifests.ts' },
  ],
  code: ['pkg/agent', 'pkg/daemons', 'pkg/etcd', 'pkg/cloudprovider', 'pkg/deploy', 'pkg/configfilearg'],
}

const chart = 'install/kubernetes/cilium'

export const cilium: Project = {
  name: 'Cilium',
  table: 'src/cluster/cilium/release-table.ts',
  traits: traitsOf(ofCilium),
  newest: ofCilium.series.map(({ newest }) => newest),
  oldest: '1.15.0',
  tested: 'v1.20.6',
  dependencies: [
    {
      paths: [
        'Documentation/network/kubernetes/compatibility.rst',
        'Documentation/operations/system_requirements.rst',
        'Documentation/operations/upgrade.rst',
        'operator/pkg/gateway-api/cell.go',
      ],
      ours: 'src/cluster/cilium/release-table.ts',
    },
    { paths: ['Documentation/operations/performance/tuning.rst'], ours: 'src/cluster/chart/node-rules.ts' },
    { paths: [`${chart}/values.yaml`, `${chart}/templates/validate.yaml`], ours: 'src/cluster/values/' },
    {
      paths: [`${chart}/templates/cilium-configmap.yaml`, `${chart}/templates/cilium-agent/daemonset.yaml`],
      ours: 'src/cluster/values/agent-flags.ts',
    },
    {
      paths: [`${chart}/values.yaml`],
      defaultsBut: /[iI]mage\./,
      ours: 'src/cluster/values/pinned.ts, usual-defaults.ts',
    },
    // The defaults of keys that values.yaml leaves empty.
    {
      paths: [`${chart}/templates/cilium-configmap.yaml`],
      lines: /\$default\w+ :?= /,
      ours: 'src/cluster/values/pinned.ts',
    },
    { paths: ['pkg/datapath/linux/requirements.go'], lines: /"Require /, ours: 'src/cluster/cilium/kernel-checks.ts' },
    { paths: ['bpf/lib/common.h'], ours: 'node-program/internal/cilium/layout.go' },
    { paths: ['pkg/policy/mapstate.go'], ours: 'allPods in src/moves/in-place/policy-proof.ts' },
    { paths: ['daemon/cmd/cni/config.go'], ours: 'conflistText in src/cluster/host/cni-files.ts' },
    { paths: ['pkg/k8s/apis/cilium.io/v2/register.go'], ours: 'the files that name cilium.io/v2' },
  ],
  code: [
    'bpf',
    'daemon/cmd',
    'plugins/cilium-cni',
    'pkg/datapath/iptables',
    'pkg/datapath/loader',
    'pkg/endpoint',
    'pkg/endpointmanager',
    'pkg/health',
    'pkg/identity',
    'pkg/ipcache',
    'pkg/k8s/network_policy.go',
    'pkg/labels',
    'pkg/loadbalancer',
    'pkg/maps/ctmap',
    'pkg/policy',
  ],
}
