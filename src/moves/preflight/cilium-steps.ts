import type { StepTable } from '../../model/steps/declare.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { cniDirsAgree } from './cni-checks.ts'

export const ciliumChecks = {
  'cni-dirs': preflightGate({
    title: 'K3s looks for CNI configurations in the same directory on every node',
    why: "Cilium's chart has one directory for all nodes.",
    reads: ['k3s'],
    check: cniDirsAgree,
  }),
} satisfies StepTable
