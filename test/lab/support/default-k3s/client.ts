/**
 * A client outside the cluster. Asks each URL five times a second, each time on a new connection, until its input ends.
 * Prints one line when it has begun, and at the end the longest time without an answer for each URL, as JSON.
 */
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { longestGapMs } from './gaps.ts'

const urls = process.argv.slice(2)
const attempts: Promise<{ url: string; atMs: number; isAnswered: boolean }>[] = []

function askAll(): void {
  const atMs = performance.now()
  for (const url of urls) {
    const answered = new Promise<boolean>((resolve) => {
      const options = { agent: false, signal: AbortSignal.timeout(1_000) }
      get(url, options, (answer) => resolve(answer.resume().statusCode === 200)).on('error', () => resolve(false))
    })
    attempts.push(answered.then((isAnswered) => ({ url, atMs, isAnswered })))
  }
}

askAll()
const timer = setInterval(askAll, 200)
console.log('begun')
await text(process.stdin)
clearInterval(timer)
const all = await Promise.all(attempts)
console.log(JSON.stringify(urls.map((url) => longestGapMs(all.filter((attempt) => attempt.url === url)))))
