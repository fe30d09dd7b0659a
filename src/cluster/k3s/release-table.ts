/**
 * What migrate knows to differ between releases of K3s, each with its commits in github.com/k3s-io/k3s.
 * docs/releasing.md#a-new-release-of-cilium-or-k3s
 */
import { traced } from '../../base/releases.ts'

/** config.yaml.d */
export const readsDropIns = traced('>=1.21.0', { from: ['a0a1071aa58'] })

/** It remembers the archives that it has imported, if the file agent/images/.cache.json exists. */
export const hasImportCache = traced('~1.30.13 || ~1.31.9 || ~1.32.5 || >=1.33.1', {
  from: ['67291090cab', 'c7c49d1a175', 'fe47220310a', '36ef04e9c99', 'c13dc32cb8c'],
})
/** That file has whole seconds, so an archive whose time has a fraction always looks newer (k3s#14911). */
export const comparesExactTimes = traced(
  '~1.33.13 || ~1.34.10 || 1.35.7 - 1.35.10 || 1.36.3 - 1.36.6 || 1.37.0 - 1.37.2',
  {
    from: ['d8317a64c12', 'b761507a812', '67c1b5b986f', '18ece540d84', 'd18a5f19c47'],
    until: ['36f32b2e566', 'd48467b7a15', 'b1358017833', '087df45eeff'],
  },
)

/** It has kube-router 2.12.1 or later, which restores only its own chains (kube-router's commit 706244774b2). */
export const sparesOtherChains = traced('~1.35.12 || ~1.36.8 || >=1.37.4', {
  from: ['658ea324fc9', 'f4465099c72', '67dd38892af', '696384044c1'],
})

/** The servers' variables K3S_FLANNEL_VXLAN_* configure flannel on all nodes. */
export const readsFlannelVariables = traced('~1.35.12 || ~1.36.8 || >=1.37.4', {
  from: ['89e62eed635', 'f898b596f78', '7b7782f6473', '67b3bfa982e'],
})

// Faults: docs/versions.md#known-faults

/** k3s#9570 */
export const mayNotStartWithoutFlannel = traced('1.26.13 || 1.27.10 || 1.28.6 || 1.29.1', {
  from: ['6330e26bb39', '2ec192146d7', '3d08cfd0fe1', 'e7f9175fe7f'],
  until: ['86f102134ed', '051b14b2486', '06d6bc80b46', 'c7e6922aa84'],
})
/** k3s#10513 */
export const savesSnapshotElsewhere = traced(
  '1.27.13 - 1.27.15 || 1.28.9 - 1.28.11 || 1.29.4 - 1.29.6 || 1.30.0 - 1.30.2',
  {
    from: ['fe465cc8325', '0990716e8ff', '8b089a4ffb3'],
    until: ['37830fe170f', '3f2e9e2cb90', '494d6df0cdb', '50a0380f460', '869e19106ce'],
  },
)
