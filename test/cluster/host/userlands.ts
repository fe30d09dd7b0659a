import { busybox } from '../../setup/tools.ts'

/** Links a multi-call program into a folder, under each name that it lists and that matches. */
const linked = (program: string, list: string, names: string) => (folder: string) =>
  `for name in $(${program} ${list} | tr -s ', ' '\\n' | grep -xE '${names}'); do ln -sf ${program} ${folder}/$name; done`

const coreutils =
  'base64|basename|cat|chmod|chown|cp|cut|date|df|dirname|head|ln|ls|mkdir|mktemp|mv|readlink|rm|rmdir|sha256sum|sleep|sort|stat|sync|tail|tee|timeout|tr|uname'
/** UUTILS names another build than the distribution's. */
const uutils = process.env.UUTILS ?? '/usr/bin/coreutils'

/** The shells and basic programs that nodes have. `into` gives the lines of sh that put them into a folder of PATH. */
export const userlands = [
  { name: 'dash and GNU', into: (folder: string) => `ln -sf /bin/dash ${folder}/sh` },
  { name: 'BusyBox', into: linked(busybox(), '--list', `${coreutils}|sh|awk|sed|grep|find`) },
  { name: 'uutils', into: linked(uutils, '--help', coreutils) },
]
