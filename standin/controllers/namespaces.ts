import { collectionsOf, type ResourceType } from '../api/resources.ts'
import type { ApiObject } from '../context.ts'
import { type Action, target, type View } from './model.ts'

/** Empties namespaces that are being deleted, and lets go of those that are empty. */
export function namespaces(types: () => readonly ResourceType[]): (view: View) => Action[] {
  return (view) => {
    const dying = view.all('namespaces').filter((namespace) => namespace.metadata.deletionTimestamp !== undefined)
    if (dying.length === 0) return []
    const all = [...view.everything()]
    const collections = collectionsOf(types())
    const collectionOf = (object: ApiObject) => collections.get(`${object.apiVersion}/${object.kind}`)
    return dying.flatMap((namespace): Action[] => {
      const inside = all.filter((object) => object.metadata.namespace === namespace.metadata.name)
      if (inside.length === 0) return [{ do: 'finalize', name: namespace.metadata.name }]
      return inside.flatMap((object): Action[] => {
        const collection = collectionOf(object)
        if (collection === undefined || object.metadata.deletionTimestamp !== undefined) return []
        return [{ do: 'delete', collection, ...target(object), uid: object.metadata.uid ?? '' }]
      })
    })
  }
}
