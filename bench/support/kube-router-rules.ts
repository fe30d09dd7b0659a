const digits = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'
const chainOf = (prefix: string, number: number): string =>
  prefix + [...number.toString(32).padStart(16, '0')].map((digit) => digits[Number.parseInt(digit, 32)]).join('')

const setNames = ['SRC', 'DST'].map((side) => `KUBE-${side}-BENCHBENCHBENCHB`)

/** Input for `ipset restore`: the sets that the rules of `filterTable` use. */
export const setsOfTable = setNames.map((name) => `create ${name} hash:ip\n`).join('')

/** A filter table like kube-router's, with so many rules for these policies and pods. */
export function filterTable(ruleCount: number, { policies, pods }: { policies: number; pods: number }): string {
  const policyChain = (number: number): string => chainOf('KUBE-NWPLCY-', number)
  const podChain = (number: number): string => chainOf('KUBE-POD-FW-', number)
  const podRules = Array.from({ length: pods }, (_, number) => {
    const chain = podChain(number)
    const name = `POD name:web-7b8c9b7f6d-${number} namespace: shop`
    const unmarked = '-m mark ! --mark 0x10000/0x10000'
    return [
      ...[0, 1, 2, 3, 4].map(
        (at) =>
          `-A ${chain} -d 10.42.0.${number}/32 -m comment --comment "run through nw policy allow-${at}" -j ${policyChain((number * 7 + at) % policies)}`,
      ),
      `-A ${chain} -m comment --comment "rule to log dropped traffic ${name}" ${unmarked} -m limit --limit 10/minute --limit-burst 10 -j NFLOG --nflog-group 100`,
      `-A ${chain} -m comment --comment "rule to REJECT traffic destined for ${name}" ${unmarked} -j REJECT`,
      `-A KUBE-ROUTER-FORWARD -d 10.42.0.${number}/32 -m comment --comment "rule to jump traffic destined to ${name} to chain ${chain}" -j ${chain}`,
    ]
  }).flat()
  const perPolicy = (ruleCount - podRules.length - 1) / policies
  const [source, destination] = setNames
  const policyRules = Array.from({ length: policies }, (_, number) =>
    Array.from({ length: Math.ceil(perPolicy) }, (_, rule) => {
      const match = `-p tcp -m comment --comment "rule to ACCEPT traffic from source pods to dest pods selected by policy name allow-${number} namespace shop" -m set --match-set ${source} src -m set --match-set ${destination} dst -m tcp --dport ${8000 + rule}`
      return `-A ${policyChain(number)} ${match} -j MARK --set-xmark 0x10000/0x10000`
    }),
  ).flat()
  return [
    '*filter',
    ':INPUT ACCEPT [0:0]',
    ':FORWARD ACCEPT [0:0]',
    ':OUTPUT ACCEPT [0:0]',
    ':KUBE-ROUTER-FORWARD - [0:0]',
    ...Array.from({ length: policies }, (_, number) => `:${policyChain(number)} - [0:0]`),
    ...Array.from({ length: pods }, (_, number) => `:${podChain(number)} - [0:0]`),
    '-A FORWARD -j KUBE-ROUTER-FORWARD',
    ...[...policyRules, ...podRules].slice(0, ruleCount - 1),
    'COMMIT',
    '',
  ].join('\n')
}
