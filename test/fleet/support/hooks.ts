/** `node --import` this, and the process reaches simulated clusters. As in the simulator, SSH and TCP are what is replaced. */
import { registerHooks } from 'node:module'

const replaced = /\/access\/(nodes|kube\/client|tcp)\.ts$/
const url = new URL('./access.ts', import.meta.url).href

registerHooks({
  resolve: (specifier, context, next) =>
    replaced.test(specifier) && context.parentURL?.endsWith('/src/run/connections.ts')
      ? { url, shortCircuit: true }
      : next(specifier, context),
})
