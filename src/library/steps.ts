/** `cni-migrate/steps`: the steps and checks that the built-in runbooks are made of. */
export { stuckPodsChecks } from '../cluster/stuck/preflight-steps.ts'
export {
  deleteBarePods,
  deletePods,
  finalizeNamespaces,
  nothingStuck,
  removeFinalizers,
  stopSandboxes,
} from '../cluster/stuck/steps.ts'
export { isAnythingStuck } from '../cluster/stuck/stuck.ts'
