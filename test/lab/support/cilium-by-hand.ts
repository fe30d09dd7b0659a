import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import type { Lab } from '../../../src/lab/lab.ts'

/** The HelmChart of somebody who installs Cilium without `migrate`: by default on the port that flannel has too. */
export function ciliumByHand(lab: Lab, own?: object): object {
  const { cilium } = parse(readFileSync(lab.inventoryFile, 'utf8'))
  const values = { ...cilium.values, envoy: { enabled: false }, l7Proxy: false }
  const ipam = { operator: { clusterPoolIPv4PodCIDRList: ['10.52.0.0/16'] } }
  return {
    apiVersion: 'helm.cattle.io/v1',
    kind: 'HelmChart',
    metadata: { name: 'cilium', namespace: 'kube-system' },
    spec: {
      chartContent: readFileSync(join(lab.stateDir, cilium.chart.path)).toString('base64'),
      targetNamespace: 'kube-system',
      bootstrap: true,
      valuesContent: JSON.stringify(own ?? { ...values, ipam }),
    },
  }
}
