import type { CiliumSettings } from '../../inventory/schema.ts'
import { merged, type Values } from '../../inventory/values-file/wanted.ts'
import { taken, unquoted } from './paths.ts'
import { withoutHarmfulBlanks } from './written.ts'

/** Without them the agents may not start, or a later change would give every pod another identity. */
const paths = [
  'image',
  'operator.image',
  'imagePullSecrets',
  'securityContext',
  'cgroup',
  'sysctlfix',
  'cluster',
  'labels',
  'clustermesh.policyDefaultLocalCluster',
]

/** The person's values that the move installs already: `cilium.values`, and a few of the values file. */
export const ownValuesOfMove = ({ wanted, values }: Pick<CiliumSettings, 'wanted' | 'values'>): Values =>
  withoutHarmfulBlanks(unquoted(merged(taken({}, wanted?.values ?? {}, paths) as Values, values))) as Values
