import { expect, test } from 'vitest'
import { upkeepFamily } from '../../../src/cluster/host/upkeep.ts'
import { about, answered } from '../../collect/sections.ts'

test('the state of each unit, settings without the comments', () => {
  const facts = upkeepFamily.parse(
    answered({
      'upkeep.units': 'apt-daily-upgrade.timer active\nhaproxy.service inactive\nkeepalived.service active\n',
      'upkeep.apt': 'APT::Periodic::Unattended-Upgrade "1";\n',
      'upkeep.networkd': '#ManageForeignRoutes=yes\nManageForeignRoutingPolicyRules=no\n',
      'upkeep.offloads': { code: 0, text: '/etc/udev/rules.d/90-flannel.rules\n' },
    }),
    about,
  )
  expect(facts.units).toMatchObject({
    'apt-daily-upgrade.timer': 'active',
    'haproxy.service': 'inactive',
    'keepalived.service': 'active',
  })
  expect(facts).toMatchObject({
    aptInstalls: true,
    networkd: { ManageForeignRoutingPolicyRules: 'no' },
    flannelOffloads: ['/etc/udev/rules.d/90-flannel.rules'],
  })
})

test('apt may be missing, or install nothing by itself', () => {
  expect(upkeepFamily.parse(answered({}), about)).toMatchObject({ aptInstalls: null, networkd: {} })
  const off = answered({ 'upkeep.apt': 'APT::Periodic::Unattended-Upgrade "0";\n' })
  expect(upkeepFamily.parse(off, about).aptInstalls).toBe(false)
})
