/** `cni-migrate` as a library: docs/library.md. */
export { runbooks } from '../runbooks/runbooks.ts'
export { type Cluster, openCluster, type RunResult, type SavedPlan } from './api/cluster.ts'
export { isConnectionError, mask } from './api/errors.ts'
export { exitCodes, MigrateError } from './base/errors.ts'
export * from './library/authoring.ts'
export type { RunEvent } from './report/json-renderer.ts'
