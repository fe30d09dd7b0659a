import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { isRoot, onContainerHost } from '../../support/containers.ts'

const script = shellFile(import.meta.url, '../../../src/cluster/release/apply-policies-again.sh')

/** An agent whose mode is in a file. Its table is as Cilium 1.18 prints it. `broken`: a mode that it refuses. */
const k3s = `#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
  'crictl stop abc') echo stopped >> log ;;
  *'cilium-dbg config') echo "PolicyEnforcement                 : $(cat mode)" ;;
  *'cilium-dbg config PolicyEnforcement='*)
    echo "\${*##*=}" >> log
    [ "\${*##*=}" != "$(cat broken)" ] || exit 1
    echo "\${*##*=}" > mode ;;
  *'cilium-dbg endpoint list')
    [ "$(cat mode)" = never ] && is=Disabled || is=Enabled
    echo 'ENDPOINT   POLICY (ingress)   POLICY (egress)   IDENTITY   LABELS   IPv6   IPv4   STATUS'
    echo "87         $is            Disabled          41481      k8s:app=web       10.52.1.7     ready" ;;
esac
`.replaceAll('\\$', '$')

function applied(mode: string, broken = '') {
  const folder = mkdtempSync(join(tmpdir(), 'policies-again-'))
  writeFileSync(join(folder, 'k3s'), k3s, { mode: 0o755 })
  for (const [name, text] of Object.entries({ mode, broken, log: '' })) writeFileSync(join(folder, name), text)
  const env = { PATH: `${folder}:${process.env.PATH}`, SCRIPT: script }
  const status = Number(onContainerHost('start abc kube-system; set +e; sh -c "$SCRIPT"; echo $?', env))
  return { status, log: readFileSync(join(folder, 'log'), 'utf8').trim().split('\n') }
}

test.skipIf(!isRoot)('policies are switched off and on again, or on and off', () => {
  expect(applied('default')).toEqual({ status: 0, log: ['never', 'default'] })
  expect(applied('always')).toEqual({ status: 0, log: ['never', 'always'] })
  expect(applied('never')).toEqual({ status: 0, log: ['default', 'never'] })
})

test.skipIf(!isRoot)(
  'an agent that cannot be switched back is restarted, so that it takes the mode of its configuration',
  () => {
    expect(applied('default', 'default')).toEqual({ status: 1, log: ['never', 'default', 'stopped'] })
  },
)
