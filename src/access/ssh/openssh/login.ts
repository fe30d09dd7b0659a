import { randomUUID } from 'node:crypto'
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { InputError } from '../../../base/errors.ts'
import { startStreaming } from '../../../base/program.ts'
import { shellFile } from '../../../base/shell-file.ts'
import { DroppedEarly, HostKeyError, UnreachableError } from '../errors.ts'
import type { Endpoint } from '../ssh-config.ts'
import { stopwatch } from '../stopwatch.ts'
import { masterArguments } from './arguments.ts'
import { OpenSshCarrier } from './carrier.ts'
import type { Questions } from './questions.ts'

const masterScript = shellFile(import.meta.url, './master.sh')
const askpassScript = shellFile(import.meta.url, './askpass.sh')

/** As long as sshd waits, because a key may have to be touched. It does not run while the operator types. */
const loginMs = 120_000
const lookEveryMs = 20
const saidChars = 4_000

export interface Helpers {
  questions: Questions
  note(message: string): void
}

/** A socket's path has room for 104 bytes, and ssh reads tokens in it. */
const socketsFolder = (): string => (/^[\w./-]{1,55}$/.test(tmpdir()) ? tmpdir() : '/tmp')

/**
 * Logs in with the person's ssh. It has no terminal, so that Ctrl-C does not end it: its questions come here.
 * @param via the jump host
 * @throws HostKeyError, UnreachableError
 */
export async function logIn(endpoint: Endpoint, via: OpenSshCarrier | null, helpers: Helpers): Promise<OpenSshCarrier> {
  const { own, label, pinnedKey } = endpoint
  if (own === undefined)
    throw new InputError(`${label}: ssh.client is openssh, and this machine has no ssh program`, {
      next: 'Install the OpenSSH client, or remove ssh.client from the inventory',
    })
  const folder = mkdtempSync(join(socketsFolder(), 'cni-migrate-'))
  const [socket, pinnedFile, askpass] = [join(folder, 'ssh'), join(folder, 'known_hosts'), join(folder, 'askpass')]
  if (pinnedKey !== undefined) writeFileSync(pinnedFile, `* ${pinnedKey}\n`, { mode: 0o600 })
  writeFileSync(askpass, `${askpassScript}\n`, { mode: 0o700 })
  const through = via?.forwarding(endpoint.host, endpoint.port) ?? null
  const mark = randomUUID()
  const { ssh: program, agentSocket } = own.environment
  const { child, stdout, stderr, ended } = startStreaming(
    ['sh', '-c', masterScript, folder, program, ...masterArguments(own, { socket, pinnedFile, through })],
    { SSH_AUTH_SOCK: agentSocket, SSH_ASKPASS: askpass, SSH_ASKPASS_REQUIRE: 'force', MIGRATE_QUESTION: mark },
  )
  const end = () => void child.stdio[3]?.destroy()
  stdout.resume()

  const timer = stopwatch(loginMs, end)
  const answer = helpers.questions.answering()
  let unanswered: unknown
  let hasEnded = false
  const hear = (line: string) => {
    const [, kind, question = ''] = new RegExp(`^${mark} (\\w+) (.*)`).exec(line) ?? []
    if (kind === undefined) said = `${said}${line}\n`.slice(-saidChars)
    else if (kind === 'none') helpers.note(`${label}: ${question}`)
    else {
      timer.pause()
      answer(question).then(
        (secret) => {
          if (hasEnded) return
          timer.resume()
          child.stdin.write(`${secret}\n`)
        },
        (error: unknown) => {
          unanswered = error
          end()
        },
      )
    }
  }
  let [said, begun] = ['', '']
  stderr.setEncoding('utf8').on('data', (text: string) => {
    const lines = (begun + text).split('\n')
    begun = (lines.pop() ?? '').slice(-saidChars)
    for (const line of lines) if (line.trim() !== '') hear(line.trim())
  })

  const lastWords = ended.then(() => {
    hasEnded = true
    return lastLines(said)
  })
  // ssh makes its socket when it has logged in, and says nothing.
  while (!hasEnded && !existsSync(socket)) await sleep(lookEveryMs)
  timer.stop()
  if (!hasEnded) return new OpenSshCarrier({ program, socket, ended: lastWords, end })
  throw unanswered ?? failureOf(endpoint, timer.expired ? `no login in ${loginMs / 1000} s` : said)
}

const lastLines = (said: string): string =>
  said.trim().split('\n').slice(-3).join('; ').slice(-500) || 'ssh gave no reason'

/** Of the many lines with which ssh refuses a host, those that say why. */
const aboutHostKey = /^(SHA256:|Offending |No \S+ host key is known|Certificate invalid)|has changed|revoked/

function failureOf({ label, user, host, port }: Endpoint, said: string): Error {
  const where = `${user}@${host}:${port}`
  const context = { host: label, next: `try: ssh -v -p ${port} ${user}@${host}` }
  if (/^Host key verification failed/m.test(said)) {
    const why = said.split('\n').filter((line) => aboutHostKey.test(line))
    return new HostKeyError(`${label}: ssh does not trust the host's key: ${why.join(' ')} Nothing was sent to it.`, {
      host: label,
      next: "compare the key's fingerprint with `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the node's own console. Only if both are the same, put that key, or the authority that signed it, into known_hosts",
    })
  }
  if (/Permission denied \(|Too many authentication failures/.test(said))
    return new UnreachableError(`${label}: ${where} accepts none of your keys (${lastLines(said)})`, {
      ...context,
      next: `if you log in with a certificate, it may have expired. Otherwise ${context.next}`,
    })
  const isEarly = /exchange_identification: .*(closed|reset)/.test(said) && !/forwarding request failed/.test(said)
  const next = `${context.next}. If the node stays down, see docs/recovery.md#a-node-that-does-not-answer`
  const Kind = isEarly ? DroppedEarly : UnreachableError
  return new Kind(`${label}: no connection to ${where}: ${lastLines(said)}`, { ...context, next })
}
