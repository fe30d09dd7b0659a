/**
 * What the pods of witness.ts run. `server OPEN CLOSED` speaks on every connection to these ports.
 * `client OPEN CLOSED FILE ADDRESS...` listens on one connection to each address, and tries the closed port of the first. It never speaks: a network
 * that was not told of a connection takes the server's packets for a new one, and the client's policy drops them.
 */
import { renameSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'

const [role, open, closed, file, ...addresses] = process.argv.slice(2)
const everyMs = 250

function serve(port: string) {
  createServer((socket) => {
    const speaking = setInterval(() => socket.write('.'), everyMs)
    socket
      .on('error', () => {})
      .on('close', () => clearInterval(speaking))
      .resume()
  }).listen(Number(port), '0.0.0.0')
}

function listen() {
  const seen = { heard: addresses.map(() => 0), lost: [], denied: 0, opened: 0 }
  const hold = (address: string, at: number) =>
    connect(Number(open), address)
      .on('data', () => seen.heard[at]++)
      .on('error', () => {})
      // A new pod may be refused at first.
      .on('close', () => (seen.heard[at] === 0 ? setTimeout(hold, everyMs, address, at) : seen.lost.push(address)))
  addresses.forEach(hold)
  setInterval(() => {
    const attempt = connect({ host: addresses[0], port: Number(closed), timeout: 1000 })
    const end = (how: 'denied' | 'opened') => () => {
      seen[how]++
      attempt.destroy()
    }
    attempt.on('connect', end('opened')).on('timeout', end('denied')).on('error', end('denied'))
    writeFileSync(`${file}.new`, JSON.stringify(seen))
    renameSync(`${file}.new`, file)
  }, everyMs)
}

if (role === 'server') [open, closed].forEach(serve)
else listen()
