import { basename } from 'node:path'

/** Installed, the program is `migrate` and `cni-migrate`, for machines where another program has the short name. */
export const calledAs = basename(process.argv[1] ?? '').startsWith('cni-migrate') ? 'cni-migrate' : 'migrate'

const commands =
  'approve|baseline|completion|diagnose|export|fleet|init|lab|plan|policies|preflight|rehearse|report|resume|rollback|run|status|verify|watch'
/** Only before a command: a pod may be called migrate. */
const typed = new RegExp(`(?<![\\w./:-])migrate(?= (?:--help|(?:${commands})\\b))`, 'g')

/**
 * Commands to type in a text for people, with the name by which the program was called. In the code they begin with `migrate`,
 * and so they do in JSON, journals and plans.
 */
export const asCalled = (text: string, name: string = calledAs): string =>
  name === 'migrate' ? text : text.replace(typed, name)
