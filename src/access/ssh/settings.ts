export const sshClients = ['node-ssh', 'openssh'] as const
export type SshClient = (typeof sshClients)[number]

/**
 * How to reach one node: the common settings, overridden by the node's own. Missing ones come from the ssh
 * configuration.
 */
export interface SshSettings {
  user?: string | undefined
  port?: number | undefined
  /** Absolute path. */
  identityFile?: string | undefined
  /** Absolute path. */
  configFile?: string | undefined
  /** Absolute paths. */
  knownHostsFile?: readonly string[] | undefined
  /** `type base64`. Replaces known_hosts. */
  hostKey?: string | undefined
  proxyJump?: string | undefined
  client?: SshClient | undefined
}

export interface SshHost {
  name: string
  /** IP address or a name that ssh resolves. */
  address: string
  ssh: SshSettings
}
