import { crictl } from './crictl.ts'

process.exitCode = await crictl(process.argv.slice(2))
