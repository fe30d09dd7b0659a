export const defaultRunbook = 'k3s-flannel-to-cilium'

/** The name of a built-in runbook has neither a dot nor a slash. */
export const isRunbookFile = (name: string): boolean => /[./]/.test(name)
