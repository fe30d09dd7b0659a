/**
 * Stand-ins for the `ip` of Ubuntu 24.04 on Linux 6.14 or later, as sh scripts. It misreads an attribute of VXLAN devices
 * whenever it prints their details: then it adds a word, or crashes.
 * @param real the path of an `ip` that works
 */
export function oddIp(real: string): Record<'adds a word' | 'crashes', string> {
  const withDetails = `case " $* " in *' -d '* | *' -details '*) ;; *) exec ${real} "$@" ;; esac
said=$(${real} "$@") || exit`
  return {
    'adds a word': `${withDetails}
printf '%s\\n' "$said" | sed -E 's/("info_kind":"vxlan","info_data":[{][^}]*"id":[0-9]+)/\\1fan-map /g; s/(vxlan (external )?id [0-9]+ )/\\1fan-map /'`,
    crashes: `${withDetails}
case $said in *'"info_kind":"vxlan"'* | *'  vxlan '*) kill -SEGV $$ ;; esac
printf '%s\\n' "$said"`,
  }
}
