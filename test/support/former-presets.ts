/** kube-proxy-replacement and routing-mode-change with the steps that they had up to 0.30.0. */
import { formerServices } from '../../runbooks/earlier-releases.ts'
import { changeRouting, checkRouting, evidenceBefore, quiet, safety, verification } from '../../runbooks/shared.ts'
import { defineRunbook, phase } from '../../src/library/authoring.ts'
import { builtin } from '../../src/library/steps.ts'

const formerly = (name: string, phases) =>
  defineRunbook({
    name,
    description: 'as formerly',
    phases: (context) => [
      evidenceBefore,
      safety,
      quiet,
      ...phases(context),
      phase('validate', 'Validate', [builtin.unquiet(), verification]),
    ],
  })

export const routingAsFormerly = formerly('routing-mode-change', () => [
  changeRouting('native'),
  checkRouting('native'),
])
export const servicesAsFormerly = formerly('kube-proxy-replacement', formerServices)
