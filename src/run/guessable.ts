/** A plan's mark of a secret in Cilium's values lets its reader test a guess. So no plan is made while such a guess could succeed. */
import type { KubeApi } from '../access/kube/api.ts'
import { BlockedError } from '../base/errors.ts'
import { readInstallation } from '../cluster/cilium/installation.ts'
import type { Inventory } from '../inventory/schema.ts'
import { howToAccept, isAccepted } from '../model/facts/accepted.ts'
import type { Facts } from '../model/facts/facts.ts'
import { guessablePasswords, hasMarks, parsedYaml, secretSources } from '../model/facts/secrets.ts'
import { firstFew, namesOf } from '../model/steps/finding.ts'

const harm = 'password-guessable'

function refuse(settings: readonly unknown[], { accept }: Inventory, whose: string, fix: string): void {
  const keys = [...new Set(settings.flatMap(guessablePasswords))].filter((key) => !isAccepted(`${harm}:${key}`, accept))
  if (keys.length === 0) return
  throw new BlockedError(
    `${whose} have a password that is not long and random: ${firstFew(keys)}. The reader of a plan or a journal could test guesses at it, so no plan was made`,
    { next: `${fix}. Or, if you accept this harm, ${howToAccept(namesOf(harm, keys))}` },
  )
}

/** @throws BlockedError */
export const refuseGuessableWritten = (inventory: Inventory): void =>
  refuse(
    secretSources(inventory),
    inventory,
    'your Helm values for Cilium',
    'Put it into a Kubernetes Secret that the values refer to, or use 20 or more random characters, with capitals, small letters and digits',
  )

/** @throws BlockedError */
export async function refuseGuessableInstalled(facts: Facts, inventory: Inventory, kube: KubeApi): Promise<void> {
  const masked = [facts.kube.cilium.chart, facts.installation?.declared, facts.installation?.deployed]
  if (!masked.some((release) => release && hasMarks(release.values))) return
  const { declared, deployed } = await readInstallation(kube)
  const settings = [declared, deployed].map((release) => release && parsedYaml(release.values))
  refuse(settings, inventory, "Cilium's installed Helm values", 'Replace it with the tool that has set it')
}
