import { expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { isRoot, onContainerHost } from '../../support/containers.ts'

const script = shellFile(import.meta.url, '../../../src/evidence/baseline/try-fresh-pod.sh')
const cached = (netns: string, uid: string, capabilityArgs: object) =>
  JSON.stringify({ netns, cniArgs: [['K8S_POD_UID', uid]], capabilityArgs, result: {} })

test.skipIf(!isRoot)('no annotation or DNS option chooses the network that is entered', () => {
  const annotations = { 'io.kubernetes.cri.pod-annotations': { netns: '/run/forged' } }
  const said = onContainerHost(
    `mount -t tmpfs tmpfs /var/lib; mkdir -p /var/lib/cni/results; touch /run/fresh /run/forged /run/other
printf %s "$OTHER" > /var/lib/cni/results/cbr0-a-eth0; printf %s "$FRESH" > /var/lib/cni/results/cbr0-b-eth0
printf '#!/bin/sh\\necho "$1" >> /run/ran\\n' > /mnt/bin/nsenter; chmod +x /mnt/bin/nsenter
bash -c "$SCRIPT" try f0-1e 127.0.0.1 80 5000 20000 > /dev/null; sort -u /run/ran`,
    {
      SCRIPT: script,
      OTHER: cached('/run/other', 'aa-bb', { dns: { Options: ['K8S_POD_UID', 'f0-1e'] }, ...annotations }),
      FRESH: cached('/run/fresh', 'f0-1e', annotations),
    },
  )
  expect(said).toBe('--net=/run/fresh\n')
})
