/** A line of a journal in today's format. In format 1, a process did not say which format and release it wrote. */
export function migratedRecord(line: unknown): unknown {
  const { kind, format } = Object(line) as { kind?: unknown; format?: unknown }
  const isFormat1 = (kind === 'run-started' || kind === 'resumed') && format === undefined
  return isFormat1 ? { ...Object(line), format: 1, toolVersion: '0.1.0' } : line
}
