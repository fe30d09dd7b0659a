/** The findings about the ports that were closed to the operator's machine. Pure. */
import type { Finding } from '../../engine/model.ts'
import { howToAccept } from '../../model/facts/accepted.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { socketText } from '../probes/pairs.ts'
import { isBroken, type Judged } from './judge.ts'
import { ifAny } from './wording.ts'

type FirewalledPort = Judged<'firewalled' | 'north-south'>

const check = about('doors-closed', 'ports that were closed are still closed')

const listed = (doors: readonly FirewalledPort[]): string =>
  firstFew(doors.map(({ what, address, port }) => `${what} at ${socketText(address ?? '', port)}`))

const openNow = (doors: readonly FirewalledPort[]): string =>
  `these ports were closed to your machine before, and are open now: ${listed(doors)}`

const closeAgain = (doors: readonly FirewalledPort[]): string =>
  `close these ports again (docs/firewalls.md#keep-it-closed). If you opened them, or your machine is in another network now, ${howToAccept(doors.map(({ name }) => name))}`

/** Says nothing where no port was closed. */
export function firewallFindings(paths: readonly FirewalledPort[]): Finding[] {
  const doors = paths.filter(({ should }) => should === 'stay closed')
  const opened = (reason: string) => doors.filter(({ result, edit }) => result === 'answers' && edit?.reason === reason)
  const isAllShut = doors.every(({ result, verdict }) => result !== 'answers' || verdict === 'as-planned')
  return [
    ...ifAny(doors.filter(isBroken), (some) =>
      check.harms(
        some.map(({ name }) => name),
        openNow(some),
        closeAgain(some),
      ),
    ),
    ...ifAny(opened('out-of-reach'), (some) => check.warns(openNow(some), closeAgain(some))),
    ...ifAny(opened('one-sample'), (some) =>
      check.unsure(
        `these ports are open now, and an earlier release of migrate tried them only once before, without an answer: ${listed(some)}`,
        'if they should be closed, close them: docs/firewalls.md#keep-it-closed',
      ),
    ),
    ...ifAny(opened('owner'), (some) => check.notes(`${openNow(some)} (accepted)`)),
    ...ifAny(
      doors.filter(({ result, outcome }) => result === 'untried' && outcome === 'other'),
      (some) =>
        check.unsure(
          `these ports were closed before, and could not be tested now: ${listed(some)}`,
          'test these ports yourself',
        ),
    ),
    ...ifAny(isAllShut ? doors.filter(({ verdict }) => verdict === 'as-expected') : [], (some) =>
      check.fine(`${some.length} ports did not answer your machine before, and still do not`),
    ),
  ]
}
