import { expect, it } from 'vitest'
import { builtIn } from '../api/resources.ts'
import type { ApiObject } from '../context.ts'
import { namespaces } from './namespaces.ts'
import { object, viewOf } from './view.ts'

const namespace = object('Namespace', 'm', {}, { namespace: undefined, deletionTimestamp: 't' })
const actionsOf = (inside: ApiObject[]) =>
  namespaces(() => builtIn)(viewOf({ pods: [...inside, object('Pod', 'elsewhere')], namespaces: [namespace] }))

it('deletes what is inside, once', () => {
  const inside = object('Pod', 'inside', {}, { namespace: 'm' })
  const held = object('ConfigMap', 'held', {}, { namespace: 'm', deletionTimestamp: 't', finalizers: ['a.example/b'] })
  expect(actionsOf([inside, held])).toMatchObject([{ do: 'delete', name: 'inside' }])
})

it('lets go of one that is empty', () => {
  expect(actionsOf([])).toEqual([{ do: 'finalize', name: 'm' }])
})
