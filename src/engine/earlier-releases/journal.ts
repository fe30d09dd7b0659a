/** A line of a journal in today's format. */
export function migratedRecord(line: unknown): unknown {
  const { kind, format, intent, seq, time, prev, stepId, target } = Object(line) as Record<string, unknown>
  // 0.25.1 wrote this for a step that the runbook had gained, and that had nothing to undo.
  if ((kind === 'undo-intent' || kind === 'undone') && intent === -1)
    return { seq, time, prev, kind: 'found-done', stepId, target }
  // In format 1, a process did not say which format and release it wrote.
  const isFormat1 = (kind === 'run-started' || kind === 'resumed') && format === undefined
  return isFormat1 ? { ...Object(line), format: 1, toolVersion: '0.1.0' } : line
}
