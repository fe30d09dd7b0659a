import type { Known } from './known.ts'

export const changesAtCommit: Known[] = []
