import { chmodSync, globSync, realpathSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defineConfig } from 'vitest/config'

// Hundreds of processes load the same TypeScript. With this they compile it once.
process.env.NODE_COMPILE_CACHE ??= join(import.meta.dirname, 'node_modules/.cache/compiled')

// On macOS it is behind a link, and a process that runs in it reports another path.
process.env.TMPDIR = realpathSync(tmpdir())
// migrate refuses files that others can write. An archive of the project unpacks its samples so, and so do some umasks.
process.umask(0o022)
for (const sample of globSync('{examples,inventory,test/fixtures}/**', { cwd: import.meta.dirname })) {
  const path = join(import.meta.dirname, sample)
  const { mode } = statSync(path)
  if (mode & 0o022) chmodSync(path, mode & ~0o022)
}
// No test may reach the cluster of whoever runs it.
for (const name of Object.keys(process.env)) if (name.startsWith('MIGRATE_')) delete process.env[name]

/** The kind of a test stands in its name. CONTRIBUTING.md lists the kinds and what each needs. */
const files = (kind: string) => [`test/**/*.${kind}.test.ts`]

const common = {
  setupFiles: 'test/same-cases.ts',
  // Node loads the modules itself. Vite is slower at that, and makes a call of every use of an import.
  experimental: { viteModuleRunner: false, nodeLoader: false },
}
const globalSetup = 'test/setup/before-nodes.ts'

/** A test that takes seconds alone may get a tenth of a core beside the others. */
const hangsMs = 300_000

/** Only a test that hangs takes that long. Slow machines need a quarter of an hour for one. */
const simulated = { ...common, testTimeout: 1_800_000 }
const measuresMemory = ['test/simulator/hostile-node.*.test.ts']

/** Practice clusters share one machine, so one file runs at a time. */
const onNodes = { testTimeout: 900_000, hookTimeout: 900_000, fileParallelism: false, bail: 1 }

const projects = [
  {
    ...common,
    name: 'unit',
    include: ['test/**/*.test.ts'],
    exclude: files('{integration,machine,sim,campaign,lab,drill,real}'),
    testTimeout: hangsMs,
    // Pure logic leaves nothing behind that a fresh process would clean: one process for all halves the time.
    isolate: false,
  },
  { ...common, name: 'integration', include: files('integration'), testTimeout: hangsMs, isolate: false },
  { ...common, name: 'machine', include: files('machine'), testTimeout: hangsMs, globalSetup },
  // The files share a process, and with it the optimised code and the prepared scenarios.
  { ...simulated, name: 'simulator', include: files('sim'), exclude: measuresMemory, isolate: false },
  { ...simulated, name: 'campaign', include: files('campaign'), exclude: measuresMemory, isolate: false },
  // Garbage is collected early, so that the memory measured is memory needed.
  { ...simulated, name: 'memory', include: measuresMemory, execArgv: ['--max-old-space-size=800'] },
  { ...onNodes, name: 'lab', include: files('lab'), globalSetup },
  { ...onNodes, name: 'drill', include: files('drill'), globalSetup },
  { ...onNodes, name: 'real', include: files('real'), testTimeout: 3_600_000, hookTimeout: 1_800_000, bail: 0 },
  { name: 'standin', include: ['standin/**/*.test.ts'], testTimeout: 30_000, isolate: false },
]

/** Vitest gives a wait 1 s and a hook 10 s, which a slow machine would miss. Here they have the limit of their test. */
const withPatience = (test: (typeof projects)[number]) => ({
  hookTimeout: test.testTimeout,
  ...test,
  expect: { poll: { timeout: test.testTimeout } },
})

export default defineConfig({
  test: { maxWorkers: '100%', projects: projects.map((test) => ({ test: withPatience(test) })) },
})
