/** Up to 0.30.0, kube-proxy-replacement and routing-mode-change had steps of their own. People have written down their ids. */

/** What follows the stage's id today. */
const successors = new Map([
  ['sysctls-way-back', '-sysctls-back'],
  ['agents-way-back', '-agents-back'],
  ['services', '-agents'],
  ['served', '-served'],
  ['agents', '-agents-1'],
  ['strategy', '-strategy'],
  ['clients-served', ''],
])

/** The step among these that an id means. With several stages, a former id means none. */
export function idAmong(ids: readonly string[], id: string): string {
  const [stage, ...others] = ids.flatMap((one) => /^(.+)-strategy$/.exec(one)?.[1] ?? [])
  const [, name = '', wave = ''] = /^(.*?)(-\d+)?$/.exec(id) ?? []
  const today = `${stage}${successors.get(name)}${wave}`
  return others.length === 0 && !ids.includes(id) && ids.includes(today) ? today : id
}
