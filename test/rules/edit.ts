/**
 * Applies an example's `Edit` to a cluster. Each key is a path with dots:
 * - It begins with a node's name, `inventory`, `values` (the values file), `installed` (Cilium's installed values), or a key of the facts.
 * - `*` stands for every entry of a list or an object, and a number for one entry of a list.
 * - `+` at its end appends to a list. An object is first merged into a copy of the list's first entry.
 *
 * An object is merged into what is there, so its keys may have dots. `undefined` deletes, and a function maps the former value.
 */
import { parse, stringify } from 'yaml'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'

const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value)

function merged(former, value) {
  if (typeof value === 'function') return value(former)
  if (!isObject(value)) return structuredClone(value)
  const result = isObject(former) ? { ...former } : {}
  for (const [key, one] of Object.entries(value)) put(result, key, merged(result[key], one))
  return result
}

function put(object, key, value) {
  if (value !== undefined) object[key] = value
  else if (Array.isArray(object)) object.splice(Number(key), 1)
  else delete object[key]
}

function set(object, [key, ...rest], value) {
  if (key === '*') for (const one of Object.keys(object)) set(object, [one, ...rest], value)
  else if (rest.length > 0) {
    object[key] ??= {}
    set(object[key], rest, value)
  } else if (key.endsWith('+')) {
    const list = object[key.slice(0, -1)] ?? []
    object[key.slice(0, -1)] = [...list, merged(structuredClone(list[0]), value)]
  } else put(object, key, merged(object[key], value))
}

function setInstalled({ kube, installation }, path, value) {
  for (const release of [kube.cilium.chart, installation?.declared, installation?.deployed].filter(Boolean)) {
    const values = parse(release.values)
    set(values, path, value)
    release.values = stringify(values)
  }
}

export function edited({ facts: formerFacts, inventory: formerInventory }, ...edits) {
  const facts = JSON.parse(JSON.stringify(formerFacts))
  const inventory = structuredClone(formerInventory)
  for (const [key, value] of edits.flatMap(Object.entries)) {
    const [root, ...path] = key.split('.')
    if (root === 'inventory') set({ inventory }, [root, ...path], value)
    else if (root === 'installed') setInstalled(facts, path, value)
    else if (root === 'values') {
      const file = { values: inventory.cilium.wanted?.values ?? {} }
      set(file, [root, ...path], value)
      inventory.cilium.wanted = parseValuesFile(Buffer.from(stringify(file.values)), 'values.yaml')
    } else set(root in facts.nodes ? facts.nodes : facts, [root, ...path], value)
  }
  return { facts, inventory }
}
