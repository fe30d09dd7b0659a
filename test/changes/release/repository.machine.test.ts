import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import { run } from '../../../src/base/program.ts'
import { askRepository, repositoryReached } from '../../../src/changes/release/repository.ts'

/** It is a proxy too. */
async function repository() {
  const asked: string[] = []
  const server = createServer(({ url }, response) => {
    asked.push(url)
    response.writeHead(url.endsWith('/charts/index.yaml') ? 200 : 404).end()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  return { url: `http://127.0.0.1:${server.address().port}`, asked }
}

/** This machine is the server, and `sleep` its K3s. */
async function findings(repo: string, env = {}) {
  const k3s = spawn('/bin/sleep', ['infinity'], { env })
  onTestFinished(() => void k3s.kill())
  await once(k3s, 'spawn')
  const node = {
    run: async ({ argv, stdin }) => ({ kind: 'exited', ...(await run(['env', '-i', ...argv], { stdin })) }),
  }
  const facts = {
    kube: { cilium: { chart: null } },
    nodes: { s1: { name: 's1', unit: { role: 'server', mainPid: k3s.pid } } },
  }
  const cilium = { install: 'helm-chart-object', chart: { repo }, version: '1.20.0' }
  return repositoryReached({ ...facts, repository: await askRepository({ get: () => node }, facts, cilium) }, cilium)
}

test('a server that gets no index is named, with the way around it', async () => {
  const { url } = await repository()
  expect(await findings(`${url}/charts/`)).toMatchObject([{ level: 'fine' }])
  expect(await findings(`${url}/other`)).toMatchObject([
    {
      level: 'blocks',
      detail: expect.stringMatching(/^s1 can't reach .*the repository does not serve index.yaml/),
      fix: expect.stringContaining('cilium.chart.path'),
    },
  ])
})

test("the question takes K3s' proxy", async () => {
  const [direct, proxy] = [await repository(), await repository()]
  await findings(`${direct.url}/charts`, { ALL_PROXY: proxy.url })
  expect([direct.asked, proxy.asked]).toEqual([[], [`${direct.url}/charts/index.yaml`]])
})
