/** The default with `cilium.podCidr: keep`, and the one with a new range. */
export const inPlaceRunbook = 'k3s-flannel-to-cilium-in-place'
export const restartingRunbook = 'k3s-flannel-to-cilium'
/** The default with `cilium.valuesFile`. */
export const valuesRunbook = 'your-cilium'

/** The name of a built-in runbook has neither a dot nor a slash. */
export const isRunbookFile = (name: string): boolean => /[./]/.test(name)
