import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { upkeepFamily } from '../../../src/cluster/host/upkeep.ts'

const off = (link: string) => `/usr/sbin/ethtool -K ${link} tx-checksum-ip-generic off\n`
const named = {
  '/etc/cron.d/offload': `@reboot root ${off('flannel-v6.1')}`,
  '/etc/systemd/system/k3s.service.d/offload.conf': `ExecStartPost=${off('flannel.1')}`,
  '/etc/systemd/system/offload.service': `ExecStart=${off('flannel.1')}`,
  '/etc/udev/rules.d/90-offload.rules': `KERNEL=="flannel*", RUN+="${off('%k')}`,
  '/usr/local/bin/tune.sh': `link=flannel-wg\n${off('$link')}`,
}
const unmanaged = {
  '/usr/local/bin/both.sh': `${off('eth0')}ip link set flannel.1 txqueuelen 1000\n`,
  '/etc/systemd/network/flannel.network': '[Match]\nName=flannel*\n[Link]\nUnmanaged=yes\n',
}
const killing = {
  '/etc/cron.weekly/restart': 'k3s-killall.sh && systemctl start k3s\n',
  '/etc/systemd/system/halt-pods.service': 'ExecStart=/usr/local/bin/k3s-killall.sh\n',
}
const others = {
  '/usr/local/bin/k3s-uninstall.sh': '/usr/local/bin/k3s-killall.sh\n',
  '/usr/local/bin/stop.sh': 'ip link delete cilium_host\nk3s-killall.sh\n',
  '/etc/systemd/system/adapted.service': `ExecStart=${off('flannel.1')}ExecStart=${off('cilium_vxlan')}`,
  '/etc/systemd/system/former.service': `# ExecStart=${off('flannel.1')}`,
  '/etc/systemd/system/k3s.service':
    'ExecStart=/usr/local/bin/k3s server --flannel-backend=vxlan --flannel-iface eth0\n',
  '/usr/local/bin/k3s-killall.sh': 'ip link delete flannel.1\n',
}

test.each([
  ["sets the offloads of flannel's interface alone", 'offloads', named],
  ["calls k3s-killall.sh and leaves Cilium's interfaces", 'killing', killing],
])('whatever %s is found, once', (_, section, wanted) => {
  const root = mkdtempSync(join(tmpdir(), 'upkeep-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  for (const [path, text] of Object.entries({ ...named, ...unmanaged, ...killing, ...others })) {
    mkdirSync(dirname(root + path), { recursive: true })
    writeFileSync(root + path, text)
  }
  mkdirSync(`${root}/etc/systemd/system/multi-user.target.wants`)
  symlinkSync('../offload.service', `${root}/etc/systemd/system/multi-user.target.wants/offload.service`)
  const script = `mount --bind "$1/etc" /etc && mount --bind "$1/usr/local" /usr/local || exit
    has() { false; }
    emit() { [ "$1" != upkeep.${section} ] || { shift; "$@"; }; }
    ${upkeepFamily.script}`
  const found = execFileSync('unshare', ['--mount', 'sh', '-c', script, 'sh', root], { encoding: 'utf8' })
  expect(found.trim().split('\n').sort()).toEqual(Object.keys(wanted).sort())
})
