import { defineConfig } from 'vitest/config'

/** Real nodes: one machine, so one file at a time. */
const realNodes = { testTimeout: 900_000, hookTimeout: 600_000, fileParallelism: false, bail: 1 }

/** The kind of a test stands in its name. CONTRIBUTING.md lists the kinds and what each costs. */
const files = (kind: string) => [`test/**/*.${kind}.test.ts`]

const setupFiles = 'test/same-cases.ts'

export default defineConfig({
  test: {
    projects: [
      {
        test: {
          name: 'unit',
          setupFiles,
          include: ['test/**/*.test.ts'],
          exclude: ['test/**/*.{machine,sim,lab,imitation,drill,kills,evidence,real}.test.ts'],
          testTimeout: 30_000,
          // Pure logic leaves nothing behind that a fresh process would clean: one process for all halves the time.
          isolate: false,
          // Node loads the modules itself, which is faster than Vite.
          experimental: { viteModuleRunner: false, nodeLoader: false },
        },
      },
      // Starts programs, servers, units or namespaces of this machine; feeds hostile input; or takes over a second.
      {
        test: {
          name: 'machine',
          setupFiles,
          include: files('machine'),
          testTimeout: 60_000,
          globalSetup: 'test/machine-setup.ts',
        },
      },
      // Simulated runs with faults, of the engine as it is and with mistakes planted into it.
      {
        test: {
          name: 'simulator',
          setupFiles,
          include: files('sim'),
          // Only a test that hangs takes that long. Slow machines need a quarter of an hour for one.
          testTimeout: 1_800_000,
          // Hundreds of runs in one process: garbage is collected early, so that the memory measured is memory needed.
          execArgv: ['--max-old-space-size=800'],
          // Node loads the modules itself. Through Vite, every use of an import costs a call.
          experimental: { viteModuleRunner: false, nodeLoader: false },
        },
      },
      // Practice clusters: the short ones.
      { test: { ...realNodes, name: 'lab', include: files('lab'), globalSetup: 'test/machine-setup.ts' } },
      // Proves the imitation of K3s and the simulator against real programs, not the product.
      {
        test: {
          ...realNodes,
          name: 'imitation',
          include: [...files('imitation'), 'standin/test/*.imitation.test.ts'],
          globalSetup: 'test/machine-setup.ts',
        },
      },
      // Whole migrations, killed and rolled back at many points: an hour.
      { test: { ...realNodes, name: 'drill', include: files('drill') } },
      // A real K3s with a real Cilium: hours.
      { test: { ...realNodes, name: 'real', include: files('real'), testTimeout: 3_600_000, hookTimeout: 1_800_000 } },
      // Killed at every fault point of every step: an hour and a half.
      {
        test: {
          ...realNodes,
          name: 'drill:kills',
          include: files('kills'),
          testTimeout: 5_400_000,
          hookTimeout: 1_800_000,
        },
      },
      // What `baseline` and `diagnose` measure on nodes, with a practice cluster for every cause: an hour and a half.
      { test: { ...realNodes, name: 'drill:evidence', include: files('evidence') } },
    ],
  },
})
