/** Stands in for the API server: it has the ConfigMap of the decision, for clients with the kubelet's certificate. */
import { readFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'
import { decisionObjects } from '../../../../src/moves/in-place/decision.ts'
import { serve } from './calls.ts'

const read = (file: string) => readFileSync(`${process.argv[2]}/${file}`)
const tls = { cert: read('server.crt'), key: read('server.key'), ca: read('kubelet.crt'), requestCert: true }
let network = 'flannel'
let rules = { delayMs: 0, mayWatch: true }
let requests = 0
const watches = new Set<ServerResponse>()
const configMaps = '/api/v1/namespaces/kube-system/configmaps'
const configMap = () => decisionObjects(network)[0]
const send = (watch: ServerResponse, type: string) => watch.write(`${JSON.stringify({ type, object: configMap() })}\n`)

createServer(tls, async (request, response) => {
  requests++
  await sleep(rules.delayMs)
  if (network === null) return void response.writeHead(503).end()
  const { name } = configMap().metadata
  if (request.url === `${configMaps}/${name}`) return void response.end(JSON.stringify(configMap()))
  if (request.url !== `${configMaps}?watch=1&fieldSelector=metadata.name%3D${name}` || !rules.mayWatch)
    return void response.writeHead(403).end()
  watches.add(response)
  response.on('close', () => watches.delete(response))
  send(response, 'ADDED')
}).listen(6443, () =>
  serve({
    /** null: the API is down. */
    decide(decision: string | null) {
      network = decision
      for (const watch of watches) network === null ? watch.destroy() : send(watch, 'MODIFIED')
    },
    behave(changed) {
      rules = { ...rules, ...changed }
      for (const watch of watches) watch.end()
    },
    counts: () => ({ requests, watches: watches.size }),
  }),
)
