/** Stands in for the API server: it has the ConfigMap of the decision, for clients with the kubelet's certificate. */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { decisionObjects } from '../../../../src/cluster/in-place/decision.ts'
import { serve } from './calls.ts'

const read = (file: string) => readFileSync(`${process.argv[2]}/${file}`)
const tls = { cert: read('server.crt'), key: read('server.key'), ca: read('kubelet.crt'), requestCert: true }
let network = 'flannel'

createServer(tls, (request, response) => {
  if (network === null) return void response.writeHead(503).end()
  const [configMap] = decisionObjects(network)
  const { pathname, searchParams } = new URL(request.url, 'https://localhost')
  if (pathname !== `/api/v1/namespaces/${configMap.metadata.namespace}/configmaps/${configMap.metadata.name}`)
    return void response.writeHead(403).end()
  // The real one indents for curl, unless it is told not to.
  response.end(JSON.stringify(configMap, null, searchParams.get('pretty') === 'false' ? 0 : 2))
}).listen(6443, () =>
  serve({
    /** null: the API is down. */
    decide(decision: string | null) {
      network = decision
    },
  }),
)
