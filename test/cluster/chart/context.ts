import type { CiliumSettings } from '../../../src/inventory/schema.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

/** A cluster with flannel, whose inventory names this text as its values file. null: none. */
export function contextWith(text: string | null, settings: Partial<CiliumSettings> = {}, facts: Facts = someFacts()) {
  const wanted = text === null ? {} : { wanted: parseValuesFile(Buffer.from(text), 'v.yaml') }
  const cilium = { ...someInventory.cilium, version: '1.19.6', ...wanted, ...settings }
  return { inventory: { ...someInventory, cilium }, facts }
}
