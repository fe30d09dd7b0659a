import { expect, test } from 'vitest'
import { onContainerHost } from '../../support/containers.ts'
import { agentSocket, placeProgram } from '../../support/program.ts'

/** An agent whose mode is in a file. Its table is as Cilium 1.18 prints it. `broken`: a mode that it refuses. */
const ciliumDbg = `#!/bin/sh
cd /run
case "$*" in
  config) echo "PolicyEnforcement                 : $(cat mode)" ;;
  'config PolicyEnforcement='*)
    echo "\${2##*=}" >> log
    [ "\${2##*=}" != "$BROKEN" ] || exit 1
    echo "\${2##*=}" > mode ;;
  'endpoint list')
    [ "$(cat mode)" = never ] && is=Disabled || is=Enabled
    echo 'ENDPOINT   POLICY (ingress)   POLICY (egress)   IDENTITY   LABELS   IPv6   IPv4   STATUS'
    echo "87         $is            Disabled          41481      k8s:app=web       10.52.1.7     ready   " ;;
esac
`

/** The modes that were set, then how the request and the agent ended. The test ends an agent that still runs: 143. */
const applied = (mode: string, broken = '') =>
  onContainerHost(
    `mount -t tmpfs tmpfs /var/lib; mount --bind /mnt/bin /usr/local/sbin
printf %s "$DBG" > /mnt/bin/cilium-dbg; chmod +x /mnt/bin/cilium-dbg; echo ${mode} > /run/mode
${placeProgram}
${agentSocket}
set +e
echo {} | $program apply-policies-again >/dev/null; echo $? >> /run/log
kill $!; wait $!; echo $? >> /run/log
xargs < /run/log`,
    { DBG: ciliumDbg, BROKEN: broken },
  ).trim()

test('policies are switched off and on again, or on and off', () => {
  expect(applied('default')).toBe('never default 0 143')
  expect(applied('always')).toBe('never always 0 143')
  expect(applied('never')).toBe('default never 0 143')
})

test('an agent that cannot be switched back is restarted, so that it takes its own mode', () => {
  expect(applied('default', 'default')).toBe('never default 1 137')
})
