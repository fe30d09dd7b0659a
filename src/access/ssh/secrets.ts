/** Asks the operator for a sudo password or a key's passphrase. What is typed is not shown. */
export interface Secrets {
  /** @throws when nobody can answer: no terminal, or `--yes` */
  ask(prompt: string): Promise<string>
}

const mask = '***'

/** Ends of the names of secrets in YAML, env files and arguments. */
const names =
  '(?:token|passw(?:or)?d|passphrase|secret|credentials?|(?:api|access|private)key|[-_](?:key|pass|pwd|auth))'

/** In quotes, or up to a blank. */
const value = String.raw`(?:"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*'?|[^\s"']+)`

/**
 * Secrets that are recognised by their form: K3s' tokens, values with the name of a secret, private keys, the key in a
 * kubeconfig, and passwords in URLs.
 */
const patterns: readonly (readonly [RegExp, string])[] = [
  [/-----BEGIN ([A-Z0-9 ]*PRIVATE KEY)-----[\s\S]*?(-----END \1-----|$)/g, `-----BEGIN $1----- ${mask}`],
  [/\bK10[0-9a-fA-F]{8,}(::[A-Za-z0-9_-]+:\S+)?/g, mask],
  [/\b(client-key-data["']?\s*:\s*["']?)[A-Za-z0-9+/=]+/g, `$1${mask}`],
  [new RegExp(String.raw`(${names}["']?[ \t]*[=:][ \t]*)(?!["']?\*{3})${value}`, 'gi'), `$1${mask}`],
  // As an argument of its own, perhaps on the next line of a unit file.
  [
    new RegExp(
      String.raw`(${names}(?=["' \t])(?<=--[a-z0-9-]{0,60})["']?(?:[ \t]|\\\n)+)(?!["']?(?:\*{3}|-))${value}`,
      'gi',
    ),
    `$1${mask}`,
  ],
  // A user's name and a password can have an `@`, and a proxy needs no scheme. An image has one before its digest.
  [/(:\/\/)[^\s"']{1,500}@(?!sha\d)/g, `$1${mask}@`],
  [/(?<![^\s"'=])[\w.@%+\\-]{1,100}:(?!\/\/)[^\s"']{1,400}@(?=[\w.-]+:\d)(?!sha\d)/g, `${mask}@`],
  [/\b(Bearer\s+)[A-Za-z0-9._~+/=-]{8,}/g, `$1${mask}`],
]

/** Every match of `patterns` has one of these in it. Most texts have none, and one look is quicker than eight. */
const hint = /token|passw|passphrase|secret|credential|key|[-_](?:pass|pwd|auth)|K10|@|Bearer/i

export function maskKnownPatterns(text: string): string {
  if (!hint.test(text)) return text
  return patterns.reduce((masked, [pattern, replacement]) => masked.replace(pattern, replacement), text)
}

/** The digest of a file with a secret lets its reader test a guess at that secret. Those of images stay. */
export const withoutDigests = (text: string): string =>
  text.replace(/(?<![0-9a-f]|sha256:)[0-9a-f]{64}(?![0-9a-f])/g, '[digest]')

/** Masks secrets in logs and messages. It may miss one, so text that needs no logging is not logged. */
export interface Redactor {
  /** Call it before the secret is first used. Its base64, JSON and shell-quoted forms are masked too. */
  add(secret: string): void
  /** Give it the whole text and cut afterwards. A cut through a secret would leave half of it readable. */
  mask(text: string): string
}

/** The same questions. Each answer is masked before anybody gets it. */
export const maskingAnswers = (secrets: Secrets, redactor: Redactor): Secrets => ({
  async ask(prompt) {
    const answer = await secrets.ask(prompt)
    redactor.add(answer)
    return answer
  },
})

/** What runbooks have called a secret. Every redactor masks it. */
const declared = new Set<string>()

const formsOf = (secret: string): string[] => [
  secret,
  Buffer.from(secret).toString('base64'),
  JSON.stringify(secret).slice(1, -1),
  secret.replaceAll("'", `'\\''`),
]

export function declareSecret(secret: string): void {
  for (const form of formsOf(secret)) declared.add(form)
}

export function createRedactor(): Redactor {
  const secrets = new Set<string>()
  return {
    add(secret) {
      if (secret !== '') for (const form of formsOf(secret)) secrets.add(form)
    },
    mask(text) {
      // The longest first: a short secret may be part of a long one, and would leave the rest of it readable.
      const known = [...secrets, ...declared].sort((a, b) => b.length - a.length)
      return maskKnownPatterns(known.reduce((masked, secret) => masked.replaceAll(secret, mask), text))
    },
  }
}
