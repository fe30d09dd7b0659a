import { fileURLToPath } from 'node:url'
import { readKit } from '../../../src/lab/kit.ts'

export const standin = readKit(fileURLToPath(new URL('../../../standin', import.meta.url)))
