import { defineConfig } from 'vitest/config'

/** Pure logic. The tests in test/ need root and practice nodes, so the clone's project `imitation` runs them. */
export default defineConfig({ test: { exclude: ['test/**', 'node_modules/**'], testTimeout: 30_000, isolate: false } })
