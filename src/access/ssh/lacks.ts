/** What a person's SSH may need, and node-ssh lacks. */

import { existsSync, readFileSync } from 'node:fs'
import { unlessThrown } from '../../base/errors.ts'
import { run } from '../../base/program.ts'
import type { Endpoint } from './ssh-config.ts'

/** Its type stands in clear text in the public key, and also in a private key that has a passphrase. */
function isHardwareKey(path: string): boolean {
  const text = unlessThrown(() => readFileSync(path, 'latin1')) ?? ''
  const decoded = Buffer.from(text.replace(/-----.*-----/g, ''), 'base64').toString('latin1')
  return text.startsWith('sk-') || /sk-[a-z0-9-]+@openssh\.com/.test(decoded)
}

/** Whether ssh itself talks to a device, which serves one login at a time. */
export const hasHardwareKey = ({ identityFiles, own }: Endpoint): boolean =>
  (own?.options.get('pkcs11provider')?.[0] ?? 'none') !== 'none' || identityFiles.some(isHardwareKey)

/** A kind of key that the person has for this host, and that only their ssh can use. null: they have none. */
export async function keyForOwnSsh(endpoint: Endpoint): Promise<string | null> {
  const { own, identityFiles, agentSocket, client } = endpoint
  if (own === undefined || client === 'node-ssh') return null
  const hasCertificate = (path: string) => existsSync(`${path}-cert.pub`) || path.endsWith('-cert.pub')
  if (own.options.has('certificatefile') || identityFiles.some(hasCertificate)) return 'your certificate'
  if (hasHardwareKey(endpoint)) return 'your hardware key'
  if (agentSocket === undefined) return null
  const listing = { env: { SSH_AUTH_SOCK: agentSocket }, signal: AbortSignal.timeout(10_000) }
  const { stdout } = await run(['ssh-add', '-L'], listing)
  if (/^\S+-cert-v01@/m.test(stdout)) return 'your certificate'
  return /^sk-/m.test(stdout) ? 'your hardware key' : null
}
