/** Direct server return, in two stages. */
import { isNative, returnsDirectly } from '../../cluster/values/ends.ts'
import { isOn, taken, withValue } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { type StageContext, type StageDefinition, servesServices } from './stage.ts'

/*
 * A node without DSR ignores the Service's address in a forwarded packet. bpf.lbModeAnnotation builds DSR into the
 * programs and keeps the mode, so all nodes get it before the first one changes.
 */

const needsDsr = ({ now, end }: StageContext) =>
  isNative(now) && servesServices(now) && returnsDirectly(end) && !returnsDirectly(now)
const wasTried = ({ end }: StageContext) =>
  valueAt(end, 'loadBalancer.mode') === 'dsr' && (valueAt(end, 'loadBalancer.dsrDispatch') ?? 'opt') === 'opt'
/** With it, an agent answers what another node forwards with DSR, and does not yet forward so itself. */
const understandsDsr = 'bpf.lbModeAnnotation'

export const dsrReady: StageDefinition = {
  id: 'dsr-ready',
  plan(context) {
    if (!needsDsr(context) || isOn(context.now, understandsDsr)) return null
    const values = withValue(taken(context.now, context.end, ['loadBalancer.dsrDispatch']), understandsDsr, true)
    return {
      title: 'Prepare every node for direct server return (DSR)',
      values,
      isTested: wasTried(context),
      canShare: true,
    }
  },
}

export const dsr: StageDefinition = {
  id: 'dsr',
  plan: (context) =>
    needsDsr(context)
      ? {
          title: 'Direct server return (DSR)',
          values: taken(context.now, context.end, ['loadBalancer.mode', 'loadBalancer.dsrDispatch', understandsDsr]),
          isTested: wasTried(context),
        }
      : null,
}
