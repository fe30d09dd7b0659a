/** The steps of pre-flight, in their order. A plan has each step that has a rule about an effect of its runbook. */

export const headings = {
  'restart-harmless': {
    title: 'A restart of K3s changes nothing else',
    why: "K3s applies all that has changed since its last start. The trial can't show that, and no rollback undoes it.",
  },
  'policies-same': {
    title: 'Policies will mean what they mean today',
    why: 'Cilium interprets ipBlock differently, and silently drops the connections that kube-router rejects.',
  },
} as const

export type Heading = keyof typeof headings

/** Runbook files may name these ids. Their rules stand under other steps. */
export const emptyHeadings = [] as const
