import { eachIsTold, values } from '../../runbooks/spoiled.ts'

eachIsTold([
  ['cleanState', values({ cleanState: true }), 'blocks', /cleanState is true: each start/],
  ['a nested value', values({ hostFirewall: { enabled: true } }), 'blocks', /hostFirewall\.enabled/],
  ['native routing', values({ routingMode: 'native' }), 'blocks', /routingMode/],
])
