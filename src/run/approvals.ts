import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { BlockedError, FailedError, InputError } from '../base/errors.ts'
import { run } from '../base/program.ts'
import { digestOf } from '../engine/json.ts'
import type { Plan } from '../engine/model.ts'
import type { Approvals } from '../inventory/schema.ts'

/** A signature for anything else, such as a Git commit, is no approval. */
const namespace = 'cni-migrate-plan'

const signatureFile = (planPath: string, name: string) => `${planPath}.${name}.sig`

/** What is signed: the digest that a run's journal has too. It covers the facts, by their own digest. */
const message = (plan: Plan) => `${digestOf(plan)}\n`

/** `type base64` of a public key, without its comment. */
const bareKey = (text: string) => text.trim().split(/\s+/).slice(0, 2).join(' ')

/** The name that has this key. @throws InputError */
function nameOf(publicKey: string, { keys }: Approvals): string {
  const name = Object.keys(keys).find((candidate) => keys[candidate] === bareKey(publicKey))
  if (name !== undefined) return name
  throw new InputError(`the inventory does not list this key as one that may approve plans: ${bareKey(publicKey)}`, {
    next: `Use the key of ${Object.keys(keys).join(' or ')}: --key FILE. Or add yours to approvals.keys in the inventory`,
  })
}

/**
 * Signs a plan with an SSH key, and writes the signature beside it.
 * @param keyFile a private key, or a public key whose private half is in the SSH agent
 * @returns the name that the key has in the inventory
 */
export async function approve(planPath: string, plan: Plan, approvals: Approvals, keyFile: string): Promise<string> {
  const publicFile = keyFile.endsWith('.pub') ? keyFile : `${keyFile}.pub`
  const publicKey = await readFile(publicFile, 'utf8').catch((cause: unknown) => {
    throw new InputError(`there is no public key ${publicFile}`, { next: 'Name your SSH key: --key FILE' }, cause)
  })
  const name = nameOf(publicKey, approvals)
  const sign = ['ssh-keygen', '-Y', 'sign', '-n', namespace, '-f', keyFile] as const
  const { code, stdout, stderr } = await run(sign, { stdin: message(plan) })
  if (code !== 0) {
    throw new FailedError(`${keyFile} could not sign: ${stderr.trim()}`, {
      next: 'Load the key into your SSH agent (ssh-add), then try again',
    })
  }
  await writeFile(signatureFile(planPath, name), stdout)
  return name
}

/** Who has approved this plan. Signatures that do not match count for nothing. */
export async function approversOf(planPath: string, plan: Plan, { keys }: Approvals): Promise<string[]> {
  const signers = Object.entries(keys).map(([name, key]) => `${name} namespaces="${namespace}" ${key}\n`)
  await using folder = await mkdtempDisposable(join(tmpdir(), 'cni-migrate-'))
  const signersFile = join(folder.path, 'allowed_signers')
  await writeFile(signersFile, signers.join(''))
  const approvers: string[] = []
  for (const name of Object.keys(keys)) {
    const verify = ['-Y', 'verify', '-n', namespace, '-f', signersFile, '-I', name]
    const signature = ['-s', signatureFile(planPath, name)]
    const { code } = await run(['ssh-keygen', ...verify, ...signature], { stdin: message(plan) })
    if (code === 0) approvers.push(name)
  }
  return approvers
}

/** @throws BlockedError when fewer have approved the plan than the inventory wants */
export async function requireApprovals(planPath: string, plan: Plan, approvals: Approvals): Promise<string[]> {
  const approvers = await approversOf(planPath, plan, approvals)
  if (approvers.length >= approvals.needed) return approvers
  const missing = Object.keys(approvals.keys).filter((name) => !approvers.includes(name))
  throw new BlockedError(`${planPath} has ${approvers.length} of ${approvals.needed} approvals. Nothing was changed`, {
    next: `Ask ${missing.join(' or ')} to run: migrate approve ${planPath}`,
  })
}

/** The key that `ssh-keygen` makes by default. */
export const defaultKey = (): string => join(homedir(), '.ssh', 'id_ed25519')
