import { Mutex } from 'async-mutex'
import type { Secrets } from '../secrets.ts'

/** What ssh asks while it logs in. A passphrase is asked for once for all nodes, and kept in memory. */
export class Questions {
  private readonly secrets: Secrets
  private readonly terminal = new Mutex()
  private readonly passphrases = new Map<string, Promise<string>>()

  constructor(secrets: Secrets) {
    this.secrets = secrets
  }

  /** For one login. If it asks the same again, the answer was wrong. */
  answering(): (question: string) => Promise<string> {
    const given = new Map<string, Promise<string>>()
    return (question) => {
      // Never a PIN: a wrong one, repeated for each node, would lock the key.
      if (!question.startsWith('Enter passphrase')) return this.ask(question)
      const known = this.passphrases.get(question)
      const isWrong = known !== undefined && known === given.get(question)
      const answer =
        known === undefined || isWrong ? this.ask(`${isWrong ? 'Wrong passphrase. ' : ''}${question}`) : known
      this.passphrases.set(question, answer)
      given.set(question, answer)
      return answer
    }
  }

  private ask(question: string): Promise<string> {
    return this.terminal.runExclusive(() => this.secrets.ask(question.replace(/:$/, '')))
  }
}
