import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, onTestFinished, test } from 'vitest'

const helpers = readFileSync('src/model/facts/find-k3s.sh', 'utf8').match(
  /^(property|with_env_files|variable)\(\) \{$.*?^\}$/gms,
)
const script = `newline='\n'\n${helpers?.join('\n')}\n. src/cluster/k3s/edited-proxy.sh\nwith_env_files edited_proxy "$1"`

test.each([
  ["HTTPS_PROXY='http://a:3128'\nNO_PROXY=10.52.0.0/16\n", 3, false],
  ['HTTPS_PROXY=http://b:3128\nCONTAINERD_HTTPS_PROXY=http://a:3128\n', 3, false],
  ['HTTPS_PROXY=http://b:3128\n', 3, true],
  ['', 3, true],
  ['HTTPS_PROXY=http://b:3128\n', 1, false],
])('containerd started at the time 2 with the proxy a, and %j was written at %i', async (text, written, isEdit) => {
  const folder = mkdtempSync(`${tmpdir()}/proxy-`)
  const [file, started] = [`${folder}/k3s.env`, `${folder}/config.toml`]
  symlinkSync('/bin/sh', `${folder}/containerd`)
  const containerd = spawn(`${folder}/containerd`, ['-c', 'echo; read x'], { env: { HTTPS_PROXY: 'http://a:3128' } })
  onTestFinished(() => {
    containerd.kill()
    rmSync(folder, { recursive: true })
  })
  await once(containerd.stdout, 'data')
  writeFileSync(started, '')
  utimesSync(started, 2, 2)
  writeFileSync(file, text)
  utimesSync(file, written, written)
  const k3s_env = `EnvironmentFiles=${file} (ignore_errors=yes)`
  const env = { PATH: process.env.PATH, k3s_env, k3s_pid: String(process.pid) }
  expect(String(execFileSync('sh', ['-c', script, 'sh', started], { env }))).toBe(isEdit ? `${file}\n` : '')
})
