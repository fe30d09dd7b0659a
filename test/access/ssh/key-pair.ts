import ssh2 from 'ssh2'

/** A valid key. One in 400 from ssh2's generator is not: it lacks a leading zero. */
export function keyPair(type: 'ed25519' | 'ecdsa' = 'ed25519', passphrase?: string) {
  for (;;) {
    const pair = made(type, passphrase)
    if (!(ssh2.utils.parseKey(pair.private, passphrase) instanceof Error)) return pair
  }
}

function made(type: 'ed25519' | 'ecdsa', passphrase: string | undefined) {
  if (type === 'ecdsa') return ssh2.utils.generateKeyPairSync('ecdsa', { bits: 256 })
  if (passphrase === undefined) return ssh2.utils.generateKeyPairSync('ed25519')
  return ssh2.utils.generateKeyPairSync('ed25519', { passphrase, cipher: 'aes256-ctr', rounds: 16 })
}
