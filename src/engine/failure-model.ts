/** What is known about a step that has failed on the way forward, besides its own error. The texts are sentences without a full stop. */
export interface AboutFailure {
  /** The larger change that the step is a part of. */
  change: string
  /** How much of that change is in force. */
  inForce: string
  /** How to go on if a resume can't help. */
  instead: string
  /** Looks at the targets. null: the run must undo nothing by itself. */
  failedCanary(): Promise<FailedCanary | null>
}

/** A change that has failed on the first targets that got it. The run undoes it before it stops. */
export interface FailedCanary {
  /** The checkpoint from before the change. null: it is the run's first. */
  to: string | null
  /** The gate that tells afterwards whether that has helped. */
  checkId: string
  /** The error begins with it. */
  cause: string
  question: string
  /** Said before the undo, and after it. */
  announcement: string
  undone: string
  /** How to go on after the undo. */
  next: string
}
