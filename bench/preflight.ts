/**
 * Measures `migrate preflight` beside the same reads in a loop of ssh, on a practice cluster of three servers (docs/measurements.md).
 * Run it as root: npm run bench:preflight
 */
import { writeFileSync } from 'node:fs'
import { collectScript } from '../src/cluster/collect/collect.ts'
import { nodeFamilies } from '../src/cluster/collect/schema.ts'
import { mustMigrate } from '../test/lab/support/migrate.ts'
import { onFreshLab } from './support/bench-lab.ts'
import { sideBySide } from './support/side-by-side.ts'

await onFreshLab({ servers: 3, agents: 0 }, async (lab) => {
  const [config, facts] = [`${lab.stateDir}/ssh-config`, `${lab.stateDir}/facts.sh`]
  const files = [`IdentityFile ${lab.stateDir}/id_ed25519`, `UserKnownHostsFile ${lab.stateDir}/known_hosts`]
  writeFileSync(config, ['User root', ...files, ''].join('\n'))
  writeFileSync(facts, collectScript(nodeFamilies))
  const addresses = lab.nodes.map(({ address }) => address).join(' ')
  const loop = `for node in ${addresses}; do ssh -F ${config} $node sh -s -- s1 s2 s3 <${facts} >/dev/null || exit; done`
  const readInLoop = async () => {
    const { code, stderr } = await lab.run(['sh', '-c', loop])
    if (code !== 0) throw new Error(`the loop ended with ${code}: ${stderr}`)
  }
  await sideBySide('pre-flight of three nodes', { name: 'migrate', run: () => mustMigrate(lab, 'preflight') }, [
    { name: 'the same reads in a loop of ssh', run: readInLoop, most: 1.5 },
  ])
})
