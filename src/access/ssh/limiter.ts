/** Lets at most `limit` tasks run at once. The others wait in order. */
export class Limiter {
  private free: number
  private readonly waiting: (() => void)[] = []

  constructor(limit: number) {
    this.free = limit
  }

  /** Waits for a place and returns the function that frees it; null when none was free within `timeoutMs`. */
  async take(timeoutMs: number): Promise<(() => void) | null> {
    if (this.free > 0) {
      this.free--
      return this.place()
    }
    return new Promise((resolve) => {
      const turn = () => {
        clearTimeout(timer)
        resolve(this.place())
      }
      const timer = setTimeout(() => {
        this.waiting.splice(this.waiting.indexOf(turn), 1)
        resolve(null)
      }, timeoutMs)
      this.waiting.push(turn)
    })
  }

  private place(): () => void {
    let isFree = false
    return () => {
      if (isFree) return
      isFree = true
      const next = this.waiting.shift()
      if (next) next()
      else this.free++
    }
  }
}
