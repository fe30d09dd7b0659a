// Runs in a pod: an admission webhook that admits everything with a warning, and an aggregated API with one object.
const { createServer } = require('node:https')
const { json } = require('node:stream/consumers')

const groupVersion = `${process.env.GROUP}/v1`
const greetings = { name: 'greetings', singularName: 'greeting', kind: 'Greeting', namespaced: false, verbs: ['get'] }
const pages = {
  [`/apis/${groupVersion}`]: { apiVersion: 'v1', kind: 'APIResourceList', groupVersion, resources: [greetings] },
  [`/apis/${groupVersion}/greetings/hello`]: { apiVersion: groupVersion, kind: 'Greeting' },
}

async function review(asked) {
  const { apiVersion, kind, request } = await json(asked)
  return { apiVersion, kind, response: { uid: request.uid, allowed: true, warnings: ['reviewed by extension'] } }
}

createServer({ cert: process.env.CERT, key: process.env.KEY }, async (asked, answer) => {
  const body = asked.method === 'POST' ? await review(asked).catch(() => undefined) : pages[asked.url.split('?')[0]]
  answer.writeHead(body === undefined ? 404 : 200, { 'content-type': 'application/json' })
  answer.end(JSON.stringify(body ?? {}))
}).listen(8443)
