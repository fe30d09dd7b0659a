import { existsSync } from 'node:fs'

/** Links a multi-call program into a folder, under each name that it lists and that matches. */
const linked = (program: string, list: string, names: string) => (folder: string) =>
  `for name in $(${program} ${list} | tr -s ', ' '\\n' | grep -xE '${names}'); do ln -sf ${program} ${folder}/$name; done`

const coreutils =
  'base64|basename|cat|chmod|chown|cp|cut|date|df|dirname|head|ln|ls|mkdir|mktemp|mv|readlink|rm|rmdir|sha256sum|sleep|sort|stat|sync|tail|tee|timeout|tr|uname'
const busybox = ['/usr/bin/busybox', '/bin/busybox'].find(existsSync)
/** UUTILS names another build than the distribution's. */
const uutils = [process.env.UUTILS ?? '/usr/bin/coreutils'].find(existsSync)

/** The shells and basic programs that nodes have. `into` gives the lines of sh that put them into a folder of PATH. */
export const userlands = [
  { name: 'dash and GNU', isThere: existsSync('/bin/dash'), into: (folder: string) => `ln -sf /bin/dash ${folder}/sh` },
  { name: 'BusyBox', isThere: !!busybox, into: linked(`${busybox}`, '--list', `${coreutils}|sh|awk|sed|grep|find`) },
  { name: 'uutils', isThere: !!uutils, into: linked(`${uutils}`, '--help', coreutils) },
].filter(({ name, isThere }) => {
  if (!isThere) console.warn(`scripts for nodes are not tested with ${name}: it is not installed`)
  return isThere
})
