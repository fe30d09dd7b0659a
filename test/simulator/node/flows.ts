/** A watcher of flows, which sees none. Only a take-over starts one here: the simulated plans have no flows. */
import { type Handler, said } from './answer.ts'

const unit = 'cni-migrate-drops'

export const flowScripts: Readonly<Record<string, Handler>> = {
  'watch-flows'(_state, node) {
    node.units = [...new Set([...node.units, unit])]
    return said('{}')
  },
  'renew-watcher': () => said('{"isRenewed":false}'),
  flows(_state, node, { args: [what, service] }) {
    if (what === 'remove' && service === 'drops') node.units = node.units.filter((one) => one !== unit)
    return said('')
  },
}
