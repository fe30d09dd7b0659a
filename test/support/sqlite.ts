import type { Facts } from '../../src/model/facts/facts.ts'

/** These facts with K3s' default datastore: no etcd, and no leases of controllers. They must have one server. */
export function onSqlite(facts: Facts): Facts {
  const copy = structuredClone(facts)
  for (const node of Object.values(copy.nodes)) {
    if (node.etcd === null) continue
    node.etcd = {
      initialized: false,
      memberName: null,
      hasLeader: null,
      isLearner: null,
      activePeers: null,
      walFsyncP99Ms: null,
      dbSizeBytes: null,
      sqliteSizeBytes: 12 * 1024 ** 2,
      snapshots: [],
    }
  }
  copy.kube.leases = copy.kube.leases.filter(({ name }) => !/^kube-(controller-manager|scheduler)$/.test(name))
  for (const node of copy.kube.nodes) node.etcdVoter = null
  return copy
}
