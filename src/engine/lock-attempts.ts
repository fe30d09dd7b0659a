/** How long a place is waited for in a hurry. A login over a slow line takes one or two seconds. */
export const momentMs = 2_500

/** Attempts to lock that go on while nobody waits for them. None of these promises rejects. */
export class Attempts<Place> {
  readonly #open = new Map<Place, Promise<void>>()
  readonly #errors: unknown[] = []

  add(place: Place, attempt: Promise<void>): Promise<void> {
    const ended = attempt.catch((error) => void this.#errors.push(error)).finally(() => this.#open.delete(place))
    this.#open.set(place, ended)
    return ended
  }

  open(): Place[] {
    return [...this.#open.keys()]
  }

  async until(isEnough: () => boolean): Promise<void> {
    while (this.#open.size > 0 && !isEnough()) await Promise.race(this.#open.values())
  }

  ended(): Promise<void> {
    return this.until(() => false)
  }

  throwIfFailed(): void {
    if (this.#errors.length > 0) throw this.#errors[0]
  }
}
