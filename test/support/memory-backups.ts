import type { Backups } from '../../src/model/steps/world.ts'

/** Backups in memory, by `target/name`. */
export function memoryBackups(): Backups & { kept: Map<string, string> } {
  const kept = new Map<string, string>()
  return {
    kept,
    pathOf: (target, name) => `${target}/${name}`,
    async put(target, name, bytes) {
      kept.set(`${target}/${name}`, Buffer.from(bytes).toString('utf8'))
    },
    fetch: () => Promise.reject(new Error('no node to fetch from')),
    async get(target, name) {
      const text = kept.get(`${target}/${name}`)
      return text === undefined ? null : Buffer.from(text)
    },
  }
}
