/**
 * How to reach one node: the common settings, overridden by the node's own. Missing ones come from the ssh
 * configuration.
 */
export interface SshSettings {
  user?: string
  port?: number
  /** Absolute path. */
  identityFile?: string
  /** Absolute path. */
  configFile?: string
  /** Absolute paths. */
  knownHostsFile?: readonly string[]
  /** `type base64`. Replaces known_hosts. */
  hostKey?: string
  proxyJump?: string
}

export interface SshHost {
  name: string
  /** IP address or a name that ssh resolves. */
  address: string
  ssh: SshSettings
}
