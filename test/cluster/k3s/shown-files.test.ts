import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { backupTaken } from '../../../src/changes/backup/backup-taken.ts'
import { compared, supported, variableFor } from '../../../src/cluster/k3s/known-flags.ts'
import { shownFile } from '../../../src/cluster/k3s/shown-files.ts'
import { withShownArguments } from '../../../src/cluster/k3s/shown-flags.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { partsIn, randomSecrets } from '../../support/random-secrets.ts'
import { someFacts } from '../../support/some-facts.ts'

const unit = (text: string) => shownFile('/etc/systemd/system/k3s.service', text, false)
const variables = (text: string) => shownFile('/etc/systemd/system/k3s.service.env', text, false)
const config = (text: string) => shownFile('/etc/rancher/k3s/config.yaml', text, true)
const annotation = (text: string) =>
  withShownArguments({ annotations: { 'k3s.io/node-args': text } }).annotations['k3s.io/node-args']

const k3s = 'ExecStart=/usr/local/bin/k3s server'

test.each([
  [`${k3s} --token s3cret --debug`, `${k3s} --token *** --debug`],
  [`${k3s} \\\n\t'--token=s3'\\''cret' \\\n\t'--debug' \\\n`, `${k3s} \\\n\t'--token=***' \\\n\t'--debug' \\\n`],
  [`${k3s} \\\n\t'--token' \\\n\t'-s3cret' \\\n`, `${k3s} \\\n\t'--token' \\\n\t*** \\\n`],
  [`${k3s} \\\n# it's s3cret\n  -t s3cret --node-ip 10.0.0.1`, `${k3s} \\\n# ***\n  -t *** --node-ip 10.0.0.1`],
  [`${k3s} --etcd-s3 --new s3cret --newer --debug $MORE`, `${k3s} --etcd-s3 --new *** --newer --debug $MORE`],
  [`${k3s} "--kubelet-arg=own=s3 cret"`, `${k3s} "--kubelet-arg=own=***"`],
  [`${k3s} --token "s3 cret`, `${k3s} --token ***`],
  ['Environment="OWN=s3 cret" K3S_URL=https://a:6443', 'Environment="OWN=***" K3S_URL=https://a:6443'],
  ["ExecStartPre=/bin/sh -c 'login s3cret'", 'ExecStartPre=/bin/sh *** ***'],
  [
    '[Service]\n; s3cret\nSetCredential=a:s3cret\nKillMode=process',
    '[Service]\n# ***\nSetCredential=***\nKillMode=process',
  ],
])('a unit: %j', (text, shown) => {
  expect(unit(text)).toBe(shown)
  expect(unit(shown)).toBe(shown)
})

test.each([
  ['HTTP_PROXY=http://bob@corp.example:s3cret@proxy.lan:3128', 'HTTP_PROXY=***'],
  ['https_proxy=bob:s3cret@proxy.lan:3128\nhttp_proxy=', 'https_proxy=***\nhttp_proxy='],
  ["NO_PROXY='10.0.0.0/8,.lan'", "NO_PROXY='10.0.0.0/8,.lan'"],
  ['K3S_URL=https://bob:s3@c/ret@a:6443/s3cret', 'K3S_URL=https://***@a:6443/***'],
  ['export OWN="s3\nNO_PROXY=cret"\ns3cret', 'export OWN=***\n# ***'],
  ['K3S_FLANNEL_VXLAN_DIRECT_ROUTING=true', 'K3S_FLANNEL_VXLAN_DIRECT_ROUTING=true'],
])('variables: %j', (text, shown) => {
  expect(variables(text)).toBe(shown)
  expect(variables(shown)).toBe(shown)
})

test.each([
  ['own: s3cret # s3cret\nnode-ip: 10.0.0.1 # s3cret\n', 'own: "***"\nnode-ip: 10.0.0.1 # ***\n'],
  ['token: &a s3cret\nagent-token: *a\n', 'token: "***"\nagent-token: "***"\n'],
  [
    'vpn-auth: >-\n  a\n\n  s3cret\nflannel-backend: none',
    'vpn-auth: "***"\n  # ***\n\n  # ***\nflannel-backend: none',
  ],
  ['token:\n- s3cret\ndisable:\n- traefik', 'token: "***"\n# ***\ndisable:\n- traefik'],
  ['token:\ndebug: true\n', 'token: "***"\ndebug: true\n'],
  ['{"own":"s3cret","flannel-backend":"none",token: s3cret}', '{"own":"***","flannel-backend":"none",token: "***"}'],
  ['kubelet-arg+:\n- "own=s3 cret"\n- v=2\n- S3cret\n', 'kubelet-arg+:\n- "own=***"\n- v=2\n- "***"\n'],
  ['etcd-arg: [own=s3 cret, --v=2]', 'etcd-arg: [own=***, --v=2]'],
  ['etcd-s3-insecure: true\nnode-label: ["a=b#c"]', 'etcd-s3-insecure: true\nnode-label: ["a=b#c"]'],
  ['own: "s3cret\n', '# ***\n'],
])('a configuration: %j', (text, shown) => {
  expect(config(text)).toBe(shown)
  expect(config(shown)).toBe(shown)
  expect(() => parse(shown)).not.toThrow()
})

test("K3s' annotation has an argument with dashes in three words", () => {
  const words = (own: string) => ['server', '--kubelet-arg', '--max-pods', '200', '--kubelet-arg', '--own', own]
  expect(annotation(JSON.stringify(words('s3cret')))).toBe(JSON.stringify(words('***')))
})

test('every flag and variable that a check reads stays readable', () => {
  const names = [...Object.keys(supported), ...compared].filter((name) => name !== 'datastore-endpoint')
  const texts = [
    [config, names.map((name) => `${name}: value\n`)],
    [variables, names.flatMap((name) => variableFor(name, 'server') ?? []).map((name) => `${name}=value\n`)],
  ] as const
  for (const [show, lines] of texts) expect(show(lines.join(''))).toBe(lines.join(''))
})

test('under any name, a secret leaves no trace', async () => {
  const shown = (name: string, secret: string) => {
    const [NAME, url] = [name.toUpperCase(), `https://bob@corp.example:${secret}@a.lan/${secret.replace('@', '')}`]
    const words = [`--${name}`, secret, `--${name}=${secret}`, '--etcd-arg', `${name}=${secret}`, '--server', url]
    const settings = {
      [name]: secret,
      [`${name}s`]: [{ a: secret }],
      'kubelet-arg': [`${name}=${secret}`],
      server: url,
    }
    return [
      unit(`${k3s} ${words.join(' ')}\nEnvironment=${NAME}=${secret}\nExecStop=/bin/${name} ${secret}\n#${secret}`),
      unit(`${k3s} \\\n${words.map((word) => `\t'${word}' \\\n`).join('')}`),
      variables(`${NAME}=${secret}\n${name}='${secret}'\nK3S_URL=${url}\nhttp_proxy=bob:${secret}@a.lan:3128`),
      config(`${stringify(settings)}# ${secret}\n`),
      config(JSON.stringify(settings, null, 2)),
      annotation(JSON.stringify(['server', ...words])),
    ].join('\n')
  }
  await fc.assert(
    fc.property(randomSecrets(1), ([{ name, value, other }]) => {
      expect(partsIn(shown(name, value), [value])).toEqual([])
      expect(shown(name, value)).toBe(shown(name, other))
    }),
  )
})

test("the files in an earlier release's facts give the digests that they have today, so its run sees no drift", () => {
  const fingerprint = (unitText: string, variablesText: string) => {
    const facts = someFacts()
    const file = (text: string) => ({ sha256: sha256(text), mode: 0o600, uid: 0, gid: 0, text })
    const path = '/etc/systemd/system/k3s.service'
    facts.nodes.s1.k3s.files = { [path]: file(unitText), [`${path}.env`]: file(variablesText) }
    return backupTaken.fingerprint(backupTaken.diff(facts, 's1', undefined))
  }
  const unitWith = (token: string) => `[Service]\n# A comment\n${k3s} \\\n\t'--token' \\\n\t${token} \\\n`
  const today = fingerprint(unit(unitWith("'s3cret'")), variables("K3S_TOKEN='a'\nHTTP_PROXY='http://a:b@c'\nA=b\n"))
  expect(fingerprint(unitWith('***'), "K3S_TOKEN=***\nHTTP_PROXY='http://***@c'\nA=b\n")).toEqual(today)
  expect(fingerprint(unitWith('***'), 'K3S_TOKEN=***\n')).not.toEqual(today)
})
