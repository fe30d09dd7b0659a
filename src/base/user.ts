import { userInfo } from 'node:os'
import { unlessThrown } from './errors.ts'

/** Who runs this program. A user without an account, as under `docker run --user`, goes by number. */
export const userName = (): string => unlessThrown(() => userInfo().username) ?? String(process.getuid?.())
