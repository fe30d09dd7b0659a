import { expect, test } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { parseSections } from '../../../src/model/facts/sections.ts'
import { machine } from '../../collect/machine.ts'

const clock = { nowMs: Date.now, sleep: async () => {} }
const [config, env, passwd] = [
  '/etc/rancher/k3s/config.yaml',
  '/etc/k3s.env',
  '/var/lib/rancher/k3s/server/cred/passwd',
]
const users = (agent: string) => `${agent},node,node,k3s:agent\nhunter2,server,server,k3s:server\n`

async function loginsOf(files: Record<string, string>, command = 'server') {
  const systemctl = `case "$*" in
  list-unit-files*) echo 'k3s.service enabled enabled' ;;
  show*) echo 'EnvironmentFiles=${env} (ignore_errors=yes)'
    echo 'ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s ${command} ; ignore_errors=no ; }' ;;
esac`
  const log: string[] = []
  const node = machine('s1', { files: { [passwd]: users('hunter2'), ...files }, programs: { systemctl }, log })
  const { logins } = await collect(node, ['logins'], { address: '192.168.77.11', clock })
  const section = parseSections(log[0]).get('logins.compared')
  expect(`${section?.stdout} ${section?.stderr} ${log[1]}`).not.toMatch(/hunter/)
  return logins && `${logins.server} ${logins.agent}`
}

test.each([
  ['no token', {}, 'server', 'same same'],
  ['a short token', { [config]: 'token: "hunter2" # ours\n' }, 'server', 'same same'],
  ...['"hunter #2" # ours', "'hunter #2'"].map((text) => [
    `the token ${text}`,
    { [passwd]: users('hunter2').replaceAll('hunter2', 'hunter #2'), [config]: `token: ${text}\n` },
    'server',
    'same same',
  ]),
  ['a plain token with a comment', { [config]: 'token: hunter2  # ours\r\n' }, 'server', 'same same'],
  ['a line that systemd ignores', { [env]: 'export K3S_TOKEN=hunter3\n' }, 'server', 'same same'],
  ['a full token', { [env]: "K3S_TOKEN='K10abc::server:hunter2'\n" }, 'server', 'same same'],
  ['another one in the file', { [config]: 'token: hunter3\n' }, 'server', 'changed same'],
  ['another one in a variable', { [env]: 'K3S_TOKEN=K10abc::server:hunter3\n' }, 'server', 'changed same'],
  ['another one in the unit', { [config]: 'token: hunter2\n' }, 'server -t hunter3', 'changed same'],
  ['another one that loses', { [env]: 'K3S_TOKEN=hunter3\n' }, 'server --token=hunter2', 'same same'],
  ['a token file', { '/etc/token': 'hunter3\n' }, 'server --token hunter2 --token-file /etc/token', 'changed same'],
  ['a token file that is gone', {}, 'server --token-file /etc/token', 'unknown same'],
  ['a variable in the unit', {}, 'server --token $TOKEN', 'unknown same'],
  ['an agent token', { [passwd]: users('hunter4'), [config]: 'agent-token: hunter4\n' }, 'server', 'same same'],
  [
    "the server's token as the agent token",
    { [config]: 'agent-token: K10abc::server:hunter2\n' },
    'server',
    'same changed',
  ],
  [
    'the content of the file agent-token',
    { [passwd]: users('hunter4'), [config]: 'agent-token: K10abc::node:hunter4\n' },
    'server',
    'same same',
  ],
  ['a new agent token', { [config]: 'agent-token: hunter4\n' }, 'server', 'same changed'],
  ['an agent token that was removed', { [passwd]: users('hunter4') }, 'server', 'same changed'],
  ['no passwords', { [passwd]: '' }, 'server', 'unknown unknown'],
  ['an agent', { [config]: 'token: hunter3\n' }, 'agent', null],
])('%s', async (_, files, command, expected) => {
  expect(await loginsOf(files, command)).toBe(expected)
})
