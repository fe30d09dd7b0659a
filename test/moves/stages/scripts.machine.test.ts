import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { quote } from '../../../src/base/quote.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { placeProgram } from '../../support/program.ts'

const masquerade = shellFile(import.meta.url, '../../../src/moves/stages/masquerade.sh')

/** In namespaces of its own, with the functions `masquerade`, and `request NAME [JSON]` for the nodes' program. */
function onNode(lines: string): string[] {
  const input = `set -e; PATH=$PATH:/usr/sbin
mount -t tmpfs none /var/lib; ${placeProgram}
masquerade() { sh -c ${quote(masquerade)} script "$@"; }
request() { echo "\${2-{\\}}" | $program $1 >/dev/null; }
${lines}`
  const { status, stdout, stderr } = spawnSync('unshare', ['--net', '--mount', 'sh', '-s'], { input, encoding: 'utf8' })
  expect(status, stderr).toBe(0)
  return stdout.trim().split(/ *\n/)
}

test('the rule is added once and deleted once, however often that is asked', () => {
  const counts = onNode(
    `for what in delete add add delete delete; do
      masquerade $what 10.42.0.0/16 10.42.0.0/16
      iptables -t nat -S POSTROUTING | grep -c MASQUERADE || :
    done`,
  )
  expect(counts).toEqual(['0', '1', '1', '0', '0'])
})

test('the copy of the direct routes counts until it is deleted', () => {
  const ways = onNode(
    `for link in eth0 cilium_host; do ip link add $link up type veth peer name $link- && ip link set $link- up; done
    ip address add 192.168.77.11/24 dev eth0
    ip route add 10.42.1.0/24 via 192.168.77.21 proto kernel
    way() { ip route get 10.42.1.5 | grep -o 'dev [^ ]*'; }
    request drop-copied-routes; request copy-routes
    ip route replace 10.42.1.0/24 dev cilium_host proto kernel
    request copy-routes; way
    ip route add 10.9.0.0/16 via 192.168.77.1 table 198 proto bird
    request drop-copied-routes; way
    ip rule | grep -c 198 || :
    ip route show table 198 | cut -d ' ' -f 1`,
  )
  expect(ways).toEqual(['dev eth0', 'dev cilium_host', '0', '10.9.0.0/16'])
})

test('only devices on which Cilium serves Services lose their programs', () => {
  const lines = onNode(
    `mount -t tmpfs none /sys/fs
    mkdir -p /sys/fs/bpf/cilium/devices; cd /sys/fs/bpf/cilium/devices
    mkdir -p eth0/links eth1/links cilium_host/links
    touch eth0/links/cil_from_netdev eth0/links/cil_to_netdev eth1/links/cil_from_netdev cilium_host/links/cil_to_host
    request free-devices; ls -d */links/*`,
  )
  expect(lines).toEqual(['cilium_host/links/cil_to_host', 'eth1/links/cil_from_netdev'])
})

test("portmap gets each running pod's own ports and addresses, whatever its annotations say", () => {
  const port = { HostPort: 80, ContainerPort: 8080, Protocol: 'tcp', HostIP: '' }
  const annotations = { portMappings: '"portMappings":[{"HostPort":22}]', address: '10.9.9.9/32', result: '"result":{' }
  const ips = [{ address: 'fd00:42::7/128' }, { address: '10.42.0.7/32' }]
  const cached = (file: string, sandbox: string, portMappings: object[] | null) => {
    const result = { interfaces: [{ name: 'eth0', sandbox }], ips }
    const text = JSON.stringify({
      containerId: file.split('-')[1],
      cniArgs: [['K8S_POD_NAME', file]],
      capabilityArgs: { annotations, portMappings },
      result,
    })
    return `printf %s ${quote(text)} > /var/lib/cni/results/${file}-eth0`
  }
  const [id, config = '', ...files] = onNode(
    `mount -t tmpfs none /opt
    mkdir -p /var/lib/cni/results /opt/cni/bin
    printf '#!/bin/sh\\n{ echo $CNI_CONTAINERID; cat; echo; } >> /opt/calls\\n' > /opt/cni/bin/portmap
    chmod +x /opt/cni/bin/portmap
    ${cached('cilium-aa', '/opt', [port])}
    ${cached('cbr0-bb', '/opt', null)}
    ${cached('cbr0-cc', '/ended', [port])}
    request portmap-again '{"network":"cbr0"}'
    cat /opt/calls; ls /var/lib/cni/results`,
  )
  expect([id, files]).toEqual(['aa', ['cbr0-aa-eth0', 'cbr0-bb-eth0']])
  expect(JSON.parse(config)).toMatchObject({
    name: 'cbr0',
    runtimeConfig: { portMappings: [port] },
    prevResult: {
      ips: [
        { ...ips[0], version: '6' },
        { ...ips[1], version: '4' },
      ],
    },
  })
})
